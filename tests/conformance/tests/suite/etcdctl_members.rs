//! Commands of etcdctl that concern the whole cluster: members, leadership, alarms and snapshots.

use anyhow::{Context, Result, ensure};
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_proto::etcdserverpb::AlarmType;

use crate::etcdctl::{etcdctl, etcdctl_with};

/// Sorts the members in each line, because their order depends on random ids.
fn sort_members_of_lines(text: &str) -> String {
    let sort_line = |line: &str| {
        let (name, list) = line.split_once("=\"").unwrap_or((line, ""));
        let mut members: Vec<_> = list.trim_end_matches('"').split(',').collect();
        members.sort_unstable();
        format!("{name} {}", members.join(","))
    };
    text.lines().map(sort_line).collect::<Vec<_>>().join("\n")
}

#[test]
fn members_are_added_promoted_updated_and_removed() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let url = "--peer-urls=http://127.0.0.1:9";
        let arguments = ["member", "add", "x", "--learner", url];
        let added = etcdctl(&t.unrecorded(), &arguments).await?;
        expect("exit code", added.code, Some(0))?;
        let id = added.text.split_whitespace().nth(1).context("an id")?;
        t.record_text(
            "member add",
            &sort_members_of_lines(&added.text.replace(id, "the new one")),
        );
        let names = [(id, "the new one")];
        for arguments in [
            &["member", "promote", id][..],
            &["member", "update", id, "--peer-urls=http://127.0.0.1:10"],
            &["member", "update", id],
            &["member", "remove", id],
            &["member", "remove", id],
            &["member", "remove", "no-id"],
            &["member", "list"],
        ] {
            etcdctl_with(t, arguments, "", &names).await?;
        }
        Ok(())
    })
}

async fn move_leader(t: &Session) -> Result<()> {
    let cluster = t.cluster().await;
    let members = cluster.members().iter();
    let target = members.map(|member| member.id());
    let target = target.filter(|id| *id != t.member_id()).min();
    drop(cluster);
    let target = format!("{:x}", target.context("another member")?);
    let names = [(&*target, "another"), (t.url(), "the one asked")];
    for id in [&*target, "7"] {
        etcdctl_with(t, &["move-leader", id], "", &names).await?;
    }
    Ok(())
}

#[test]
fn leadership_is_moved_by_the_leader() -> Result<()> {
    check_with(&Setup::three().leader(), move_leader)
}

#[test]
fn leadership_is_not_moved_by_a_follower() -> Result<()> {
    check_with(&Setup::three(), move_leader)
}

#[test]
fn alarms_are_listed_and_disarmed() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.raise_alarm(AlarmType::Nospace).await?;
        for arguments in [
            &["alarm", "list"][..],
            &["put", "a", "1"],
            &["endpoint", "health"],
            &["alarm", "disarm"],
            &["alarm", "list"],
            &["put", "a", "1"],
        ] {
            etcdctl(t, arguments).await?;
        }
        Ok(())
    })
}

#[test]
fn a_snapshot_is_saved() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let file = t.cluster().await.directory().join("saved.db");
        let path = file.to_str().context("a path")?;
        let names = [(path, "saved.db")];
        etcdctl_with(t, &["snapshot", "save", path], "", &names).await?;
        ensure!(file.metadata()?.len() > 4096);
        Ok(())
    })
}

#[test]
fn etcdctl_prints_its_version_and_help() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for command in ["version", "options", "help"] {
            let output = etcdctl(t, &[command]).await?;
            expect("exit code", output.code, Some(0))?;
        }
        Ok(())
    })
}
