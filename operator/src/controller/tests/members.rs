//! Members that respond for every cluster: all of them have the same name, in different namespaces.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::StreamExt as _;
use futures::stream::{self, Pending};
use metastore_proto::etcdserverpb::auth_server::{Auth, AuthServer};
use metastore_proto::etcdserverpb::cluster_server::{Cluster, ClusterServer};
use metastore_proto::etcdserverpb::maintenance_server::{Maintenance, MaintenanceServer};
use metastore_proto::etcdserverpb::{self as pb, ResponseHeader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;
use tonic::transport::Server;
use tonic::{Request, Response, Status, async_trait};

use super::api::RecordedApi;
use crate::secret::text_value;
use crate::tls::provider;

pub(super) const CLUSTER_ID: u64 = 7;
pub(super) const MEMBERS: i32 = 3;
const MAX_HANDSHAKES: usize = 16;

/// A member by its ID. The first one leads.
#[derive(Clone, Copy)]
struct MemberStub(u64);

impl MemberStub {
    fn header(self) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: CLUSTER_ID,
            member_id: self.0,
            revision: 5,
            raft_term: 2,
            ..ResponseHeader::default()
        })
    }
}

/// Starts the members. Returns their ports on the loopback interface, and the number of connections that they have accepted.
pub(super) async fn start_members(api: &RecordedApi) -> (Vec<u16>, Arc<AtomicUsize>) {
    let certificates = Certificates(api.clone());
    let tls = ServerConfig::builder_with_provider(provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let mut tls = tls.with_cert_resolver(Arc::new(certificates));
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let tls = TlsAcceptor::from(Arc::new(tls));
    let (mut ports, accepted) = (Vec::new(), Arc::new(AtomicUsize::new(0)));
    for id in 1..=3 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        ports.push(listener.local_addr().unwrap().port());
        let counted = accepted.clone();
        let accept = move |(listener, tls): (TcpListener, TlsAcceptor)| {
            let counted = counted.clone();
            async move {
                let (stream, _) = listener.accept().await.unwrap();
                counted.fetch_add(1, Ordering::Relaxed);
                Some((tls.accept(stream), (listener, tls)))
            }
        };
        let connections = stream::unfold((listener, tls.clone()), accept);
        let connections = connections.buffer_unordered(MAX_HANDSHAKES).boxed();
        let services = Server::builder()
            .add_service(AuthServer::new(MemberStub(id)))
            .add_service(ClusterServer::new(MemberStub(id)))
            .add_service(MaintenanceServer::new(MemberStub(id)));
        tokio::spawn(services.serve_with_incoming(connections));
    }
    (ports, accepted)
}

/// The certificates of the members, from the Secrets that the operator has created.
struct Certificates(RecordedApi);

impl fmt::Debug for Certificates {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Certificates")
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // A name such as orders-0.orders-peer.shop.svc.cluster.local
        let namespace = hello.server_name()?.split('.').nth(2)?;
        let secret = self.0.secret(namespace, "orders-server-tls")?;
        let part = |name| text_value(&secret, name).unwrap().into_bytes();
        let (certificates, key) = (part("tls.crt"), part("tls.key"));
        let certificates = CertificateDer::pem_slice_iter(&certificates).map(Result::unwrap);
        let key = PrivateKeyDer::from_pem_slice(&key).unwrap();
        let key = ring::sign::any_supported_type(&key).unwrap();
        Some(Arc::new(CertifiedKey::new(certificates.collect(), key)))
    }
}

/// Implements a service of which the operator calls only some methods for an idle cluster.
macro_rules! service {
    ($service:ident { $($used:tt)* } $($method:ident($request:ident) -> $response:ident,)*) => {
        #[async_trait]
        impl $service for MemberStub {
            $($used)*

            $(async fn $method(
                &self,
                _: Request<pb::$request>,
            ) -> Result<Response<pb::$response>, Status> {
                Err(Status::unimplemented(stringify!($method)))
            })*
        }
    };
}

service! {
    Cluster {
        async fn member_list(
            &self,
            _: Request<pb::MemberListRequest>,
        ) -> Result<Response<pb::MemberListResponse>, Status> {
            let member = |id: u64| pb::Member {
                id,
                name: format!("orders-{}", id - 1),
                peer_urls: vec![format!("http://orders-{}.orders-peer:2380", id - 1)],
                ..pb::Member::default()
            };
            Ok(Response::new(pb::MemberListResponse {
                header: self.header(),
                members: (1..=3).map(member).collect(),
            }))
        }
    }
    member_add(MemberAddRequest) -> MemberAddResponse,
    member_remove(MemberRemoveRequest) -> MemberRemoveResponse,
    member_update(MemberUpdateRequest) -> MemberUpdateResponse,
    member_promote(MemberPromoteRequest) -> MemberPromoteResponse,
}

service! {
    Maintenance {
        type SnapshotStream = Pending<Result<pb::SnapshotResponse, Status>>;

        async fn status(
            &self,
            _: Request<pb::StatusRequest>,
        ) -> Result<Response<pb::StatusResponse>, Status> {
            Ok(Response::new(pb::StatusResponse {
                header: self.header(),
                version: "3.7.0".into(),
                db_size: 1 << 20,
                db_size_in_use: 1 << 20,
                leader: 1,
                raft_index: 10,
                raft_applied_index: 10,
                raft_term: 2,
                ..pb::StatusResponse::default()
            }))
        }

        async fn snapshot(
            &self,
            _: Request<pb::SnapshotRequest>,
        ) -> Result<Response<Self::SnapshotStream>, Status> {
            Err(Status::unimplemented("snapshot"))
        }
    }
    alarm(AlarmRequest) -> AlarmResponse,
    defragment(DefragmentRequest) -> DefragmentResponse,
    hash(HashRequest) -> HashResponse,
    hash_kv(HashKvRequest) -> HashKvResponse,
    move_leader(MoveLeaderRequest) -> MoveLeaderResponse,
    downgrade(DowngradeRequest) -> DowngradeResponse,
}

service! {
    Auth {
        async fn auth_status(
            &self,
            _: Request<pb::AuthStatusRequest>,
        ) -> Result<Response<pb::AuthStatusResponse>, Status> {
            Ok(Response::new(pb::AuthStatusResponse {
                header: self.header(),
                enabled: false,
                auth_revision: 1,
            }))
        }
    }
    auth_enable(AuthEnableRequest) -> AuthEnableResponse,
    auth_disable(AuthDisableRequest) -> AuthDisableResponse,
    authenticate(AuthenticateRequest) -> AuthenticateResponse,
    user_add(AuthUserAddRequest) -> AuthUserAddResponse,
    user_get(AuthUserGetRequest) -> AuthUserGetResponse,
    user_list(AuthUserListRequest) -> AuthUserListResponse,
    user_delete(AuthUserDeleteRequest) -> AuthUserDeleteResponse,
    user_change_password(AuthUserChangePasswordRequest) -> AuthUserChangePasswordResponse,
    user_grant_role(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse,
    user_revoke_role(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse,
    role_add(AuthRoleAddRequest) -> AuthRoleAddResponse,
    role_get(AuthRoleGetRequest) -> AuthRoleGetResponse,
    role_list(AuthRoleListRequest) -> AuthRoleListResponse,
    role_delete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse,
    role_grant_permission(AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse,
    role_revoke_permission(AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse,
}
