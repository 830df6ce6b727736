//! The request and response records of the client protocol.

mod acl;
mod action;
mod connect;
mod extension;
mod header;
mod multi;
mod watch;
mod znode;

pub use acl::{AuthPacket, ClientInfo, GetAclResponse, SaslToken, SetAclRequest, WhoAmIResponse};
pub use action::{IdentityRateLimit, OperatorAction, OperatorActionResponse};
pub use connect::{ConnectRequest, ConnectResponse, PASSWORD_LENGTH};
pub use extension::{
    ChildrenPageRequest, ChildrenPageResponse, EXTENSIONS_PATH, KEEPER_FEATURE_FLAGS_PATH, MEMBER_EXTENSIONS_PATH,
    MemberReportRequest, MemberReportResponse, RemoveRecursiveRequest,
};
pub use header::{ReplyHeader, RequestHeader, xid};
pub use multi::{MultiHeader, MultiOp, MultiRequest, MultiResponse, MultiResult};
pub use watch::{AddWatchRequest, CheckOrRemoveWatchesRequest, ErrorResponse, SetWatches, SetWatches2, WatcherEvent};
pub use znode::{
    Create2Response, CreateRequest, CreateTtlRequest, GetAllChildrenNumberResponse, GetChildren2Response,
    GetChildrenResponse, GetDataResponse, GetEphemeralsRequest, GetEphemeralsResponse, PathOnlyMessage,
    PathVersionRequest, ReconfigRequest, SetDataRequest, StatResponse, WatchableReadRequest,
};
