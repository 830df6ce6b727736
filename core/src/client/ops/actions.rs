//! Sends operator actions on behalf of the shell.

use crate::client::{Call, Client, Error};
use crate::wire::OpCode;
use crate::wire::proto::{OperatorAction, OperatorActionResponse};

impl Client {
    /// Asks the session's server to perform `action`. Returns `None` if that server runs ZooKeeper, which has no
    /// operator actions. If the server refuses the action, the result is still `Ok`, and the response holds an error
    /// code and a message.
    ///
    /// # Errors
    /// Fails if the connection or the session is lost. The action may still have been performed.
    ///
    /// # Cancel safety
    /// An action that has been sent continues if the future is dropped.
    #[doc(hidden)]
    pub async fn operator_action(&self, action: &OperatorAction) -> Result<Option<OperatorActionResponse>, Error> {
        if !self.is_menagerie_member().await? {
            return Ok(None);
        }
        let call: Call<OperatorActionResponse> =
            self.write(OpCode::OperatorAction, "", action, |meta, result| meta.decode(result));
        call.await.map(Some)
    }
}
