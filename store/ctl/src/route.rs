//! Chooses the member that a command asks: `--member`, and a way around the faults of a demo.
//!
//! A demo knows which members it has stopped or cut off. A command uses that knowledge to choose a
//! working member if the user has named none, and to explain why a member did not serve it. Results
//! and refusals always come from the member.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use clap::Args;

use crate::address::Endpoint;
use crate::connection::Connection;
use crate::demo_link::{DemoLink, DemoMember, Overview, PROXY_NAME, loopback_port};
use crate::errors::{Refusal, Unserved};
use crate::style::Style;
use crate::target::Target;
use crate::usage::Usage;

/// The default timeout of a read at a member that a demo has cut off. Waiting longer would not
/// help.
const HOPELESS_READ_MAX: Duration = Duration::from_secs(2);

/// The flag `--member`.
#[derive(Args, Default)]
pub struct MemberChoice {
    /// Ask only the member with this name, such as m3; `synod member list` shows the names
    #[arg(long = "member", id = "member_name", value_name = "NAME")]
    name: Option<String>,
}

/// What a failed command has tried.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// A linearizable read.
    FreshRead,
    /// A read that waits until the member has caught up with a session.
    SessionRead,
    /// A put, deletion or transaction.
    Write,
}

/// The connection for a command, and what is known about the demo behind it.
pub(crate) struct Route {
    pub(crate) connection: Connection,
    demo: Option<Overview>,
    /// The demo's member that the command asks, if that member is cut off or has no quorum.
    impaired: Option<DemoMember>,
    has_default_timeout: bool,
}

impl Route {
    /// Chooses the member for a command that takes `--member`.
    pub(crate) async fn to_one(target: &Target, choice: &MemberChoice) -> Result<Route> {
        let mut route = Route::as_given(target)?;
        // Scripts for etcdctl get exactly the endpoints that they name.
        if choice.name.is_some() || !Style::get().is_etcdctl {
            route.demo = find_demo(target).await;
        }
        match (&choice.name, route.demo.clone()) {
            (Some(name), Some(demo)) => route.select_in_demo(&demo, name)?,
            (Some(name), None) => route.select_in_cluster(name).await?,
            (None, Some(demo)) => route.avoid_faults(target, &demo)?,
            (None, None) => {}
        }
        Ok(route)
    }

    /// Returns the connection for a command without `--member`. Endpoints that the user gave are
    /// kept. The default endpoint is replaced if a demo has stopped its member.
    pub(crate) async fn to_endpoints(target: &Target) -> Result<Connection> {
        let mut route = Route::as_given(target)?;
        if target.defaults.has_endpoints
            && let Some(demo) = find_demo(target).await
            && member_at(&demo, &target.endpoints[0]).is_some_and(|member| member.is_stopped)
        {
            route.avoid_faults(target, &demo)?;
        }
        Ok(route.connection)
    }

    fn as_given(target: &Target) -> Result<Route> {
        Ok(Route {
            connection: Connection::new(target)?,
            demo: None,
            impaired: None,
            has_default_timeout: target.defaults.has_timeout,
        })
    }

    /// The directory in which the demo keeps the sessions of its clients.
    pub(crate) fn demo_sessions(&self) -> Option<PathBuf> {
        self.demo.as_ref().map(|demo| demo.sessions.clone())
    }

    /// Looks `name` up in the cluster's member list, and makes that member the only endpoint.
    async fn select_in_cluster(&mut self, name: &str) -> Result<()> {
        let members = self.connection.members().await?;
        let Some(member) = members.iter().find(|member| member.name == name) else {
            let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
            return Err(unknown_member(name, &names));
        };
        let Some(endpoint) = Endpoint::of_member(member, self.connection.has_tls()) else {
            bail!(
                "--member={name}: this member has not published a client URL yet; start it first"
            );
        };
        self.connection.endpoints = vec![endpoint];
        Ok(())
    }

    /// Makes the demo's member or proxy called `name` the only endpoint.
    fn select_in_demo(&mut self, demo: &Overview, name: &str) -> Result<()> {
        if let Some(port) = demo.proxy_port
            && name.eq_ignore_ascii_case(PROXY_NAME)
        {
            return self.use_port(port);
        }
        let Some(member) =
            demo.members.iter().find(|member| member.name.eq_ignore_ascii_case(name))
        else {
            let mut names: Vec<&str> =
                demo.members.iter().map(|member| member.name.as_str()).collect();
            if demo.proxy_port.is_some() {
                names.push(PROXY_NAME);
            }
            return Err(unknown_member(name, &names));
        };
        self.use_member(member)
    }

    /// Switches to a working member if the first endpoint's member is stopped or cut off. This
    /// happens only if the endpoints are the default or list all members: a shorter list is a
    /// deliberate choice.
    fn avoid_faults(&mut self, target: &Target, demo: &Overview) -> Result<()> {
        let Some(first) = member_at(demo, &target.endpoints[0]) else { return Ok(()) };
        let is_listed = |member: &DemoMember| {
            target.endpoints.iter().any(|endpoint| loopback_port(endpoint) == Some(member.port))
        };
        let may_use_any = target.defaults.has_endpoints || demo.members.iter().all(is_listed);
        if !may_use_any {
            return if target.endpoints.len() == 1 { self.use_member(first) } else { Ok(()) };
        }
        if !first.is_stopped && !first.is_cut {
            self.note_impairment(first);
            return Ok(());
        }
        let Some(other) = demo.members.iter().find(|member| !member.is_stopped && !member.is_cut)
        else {
            bail!("all members of the demo are stopped; `synod demo heal` starts them");
        };
        let fault = if first.is_stopped { "stopped" } else { "cut off" };
        eprintln!("({} is {fault}, so this command asks {}.)", first.name, other.name);
        self.use_member(other)
    }

    fn use_member(&mut self, member: &DemoMember) -> Result<()> {
        if member.is_stopped {
            bail!("{0} is stopped; `synod demo start {0}` starts it again", member.name);
        }
        self.note_impairment(member);
        self.use_port(member.port)
    }

    fn use_port(&mut self, port: u16) -> Result<()> {
        self.connection.endpoints = vec![Endpoint::parse(&format!("127.0.0.1:{port}"))?];
        Ok(())
    }

    /// Records whether a fault affects the chosen member, for [`Route::explain`], and turns retries
    /// off if that member has no quorum.
    fn note_impairment(&mut self, member: &DemoMember) {
        if member.is_cut || member.lacks_quorum {
            self.impaired = Some(member.clone());
        }
        // A refused request is usually retried until an election has ended. Without a quorum, no
        // election can succeed.
        self.connection.waits_for_quorum = !member.lacks_quorum;
    }

    /// Shortens the default timeout of a read at a member that is cut off or has no quorum. If that
    /// read has to wait for other members, it would wait until the demo is healed.
    pub(crate) fn limit_hopeless_read(&mut self) {
        if self.impaired.is_some() && self.has_default_timeout {
            self.connection.timeout = HOPELESS_READ_MAX;
        }
    }

    /// Replaces the error of a member that a demo has impaired by an explanation in the demo's
    /// terms.
    pub(crate) fn explain(&self, error: anyhow::Error, attempt: Attempt) -> anyhow::Error {
        let (Some(member), Some(demo)) = (&self.impaired, &self.demo) else { return error };
        let unserved = error.downcast_ref::<Unserved>();
        let is_transient =
            error.downcast_ref::<Refusal>().is_some_and(|refusal| refusal.is_transient);
        if unserved.is_none() && !is_transient {
            return error;
        }
        let was_refused = unserved.is_some_and(|unserved| unserved.was_refused);
        let name = &member.name;
        let reach = format!("reaches {} of the {} members", member.reaches, demo.members.len());
        let refuses = if was_refused { "refuses" } else { "cannot answer" };
        match attempt {
            Attempt::FreshRead => anyhow!(
                "{name} {refuses} this read: it {reach}, too few for a quorum.\n\
                 Its data may be stale. Add `--consistency eventual` to read it anyway."
            ),
            Attempt::SessionRead => anyhow!(
                "{name} does not answer. The session has seen writes that {name} has not received yet, and\n\
                 this read must not go back in time. Ask another member, or run `synod demo heal`."
            ),
            Attempt::Write if was_refused => anyhow!(
                "{name} refuses this write: it {reach}, too few for a quorum.\n\
                 Nothing was written. Run `synod demo heal`, and try again."
            ),
            Attempt::Write => anyhow!("{error:#}\n{name} {reach}. `synod demo heal` repairs that."),
        }
    }
}

async fn find_demo(target: &Target) -> Option<Overview> {
    DemoLink::find(&target.endpoints).await.map(|(_, overview)| overview)
}

fn member_at<'a>(demo: &'a Overview, endpoint: &str) -> Option<&'a DemoMember> {
    let port = loopback_port(endpoint)?;
    demo.members.iter().find(|member| member.port == port)
}

fn unknown_member(name: &str, names: &[&str]) -> anyhow::Error {
    Usage(format!("--member={name}: no member has this name; expected {}", names.join(", "))).into()
}
