//! The addresses of machines, and their changes.

use std::ffi::OsString;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use metastore_harness::{Member, Port, Signal};
use metastore_proto::etcdserverpb::MemberUpdateRequest;

use super::{Sequence, TIMEOUT};
use crate::client::retry;
use crate::mistakes::step::{Binary, Node};

#[derive(Clone)]
pub(super) struct Address {
    pub(super) peer_url: String,
    pub(super) client_url: String,
    /// The reservations that the cluster does not hold.
    _ports: Option<Rc<[Port; 2]>>,
}

impl Address {
    pub(super) fn of(member: &Member) -> Self {
        Self {
            peer_url: member.peer_url().to_owned(),
            client_url: member.client_url().to_owned(),
            _ports: None,
        }
    }

    pub(super) fn reserve() -> Result<Self> {
        let peer = Port::reserve()?;
        let client = Port::reserve()?;
        Ok(Self {
            peer_url: peer.url(),
            client_url: client.url(),
            _ports: Some(Rc::new([peer, client])),
        })
    }

    pub(super) fn flags(&self) -> [String; 4] {
        [
            format!("--listen-peer-urls={}", self.peer_url),
            format!("--initial-advertise-peer-urls={}", self.peer_url),
            format!("--listen-client-urls={}", self.client_url),
            format!("--advertise-client-urls={}", self.client_url),
        ]
    }
}

impl Sequence {
    /// Follows the manual. The flags of the other members keep the former address.
    pub(super) async fn move_machine(&mut self, node: Node) -> Result<()> {
        if !self.checker.is_healthy() {
            return Ok(());
        }
        let found = retry("the member", TIMEOUT, || self.find_member(node, node)).await?;
        let id = found.context("the cluster does not list the member")?;
        let address = Address::reserve()?;
        self.note(node, format!("moves to {}", address.peer_url));

        let request = MemberUpdateRequest {
            id,
            peer_urls: vec![address.peer_url.clone()],
        };
        retry("updating a member", TIMEOUT, async || {
            let mut cluster = self.clients(node)?.cluster;
            Ok(cluster.member_update(request.clone()).await?)
        })
        .await?;
        self.end(&[node], Signal::TERM).await?;

        let former = std::mem::replace(&mut self.addresses[node], address.clone());
        for flag in &mut self.original_flags[node] {
            let text = flag.to_string_lossy();
            let text = text.replace(&former.peer_url, &address.peer_url);
            *flag = OsString::from(text.replace(&former.client_url, &address.client_url));
        }
        self.former_addresses.push(former);
        self.checker.record_move(node);
        self.start(&[node], Binary::Tested, &[]).await?;

        for peer in self.read_all().await?.into_keys() {
            retry("the new address", TIMEOUT, async || {
                ensure!(
                    self.find_member(node, peer).await? == Some(id),
                    "{peer} lacks it"
                );
                Ok(())
            })
            .await?;
        }
        Ok(())
    }
}
