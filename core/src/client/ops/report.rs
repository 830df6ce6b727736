//! Fetches the activity report of the connected member.

use bytes::Bytes;

use crate::client::error::ClientErrorCause;
use crate::client::{Call, Client, Error};
use crate::wire::OpCode;
use crate::wire::proto::{MEMBER_EXTENSIONS_PATH, MemberReportRequest, MemberReportResponse};

impl Client {
    /// Returns the report of the connected member as JSON, for `inspect::activity::MemberReport::from_json`. It shows
    /// only the paths and clients that this connection's identities may see.
    ///
    /// # Errors
    /// Fails with UNIMPLEMENTED if the member runs ZooKeeper. The session stays usable.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    #[doc(hidden)]
    pub async fn member_report(&self, with_history: bool) -> Result<Bytes, Error> {
        if !self.is_menagerie_member().await? {
            return Err(Error::for_call(ClientErrorCause::NotMenagerie, OpCode::MemberReport, ""));
        }
        let call: Call<MemberReportResponse> =
            self.read(OpCode::MemberReport, "", MemberReportRequest { with_history }, |meta, result| {
                meta.decode(result)
            });
        Ok(call.await?.json.unwrap_or_default())
    }

    /// Returns whether the connected member runs Menagerie, even in a mixed ensemble.
    pub(super) async fn is_menagerie_member(&self) -> Result<bool, Error> {
        self.is_announced(MEMBER_EXTENSIONS_PATH).await
    }
}
