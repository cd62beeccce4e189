//! Talks to the leader of an ensemble as its administrator: has the members changed, and something
//! written by those that vote.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use client::{Client, Config, Error};
use jute::request::ReconfigRequest;
use jute::{ErrorCode, Text};
use planner::names::ports;
use planner::outcome::FailureKind;
use planner::plan::step::{Leader, Observing, Reconfiguration, Succession};
use tokio::time::timeout;

/// A leader answers at once or is none any more.
const CONNECT_MAX_MS: u64 = 3000;
/// The longest that it may take over a request: a change of the members is a write.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The session is closed when its request is answered; if that fails, it ends by itself soon.
const SESSION_MS: u32 = 5000;

/// Why a leader did not do what it was asked.
pub type Refusal = (String, FailureKind);

/// The address at which `leader` serves clients.
///
/// # Errors
/// When it has none that can be read.
pub fn address(leader: &Leader) -> Result<SocketAddr, Refusal> {
    let Leader { pod, ip } = leader;
    let ip: IpAddr =
        ip.parse().map_err(|_| (format!("{ip:?} is no address of {pod}"), FailureKind::NotNow))?;
    Ok(SocketAddr::new(ip, u16::try_from(ports::CLIENT).expect("ports fit")))
}

/// Asks the leader at `address` for a change of the members. `login` is `user:password`.
///
/// # Errors
/// In words. A leader that leaves by it may end the connection before it answers; whether the
/// change was made shows at the next look.
pub async fn reconfigure(
    address: SocketAddr,
    login: &str,
    change: &Reconfiguration,
) -> Result<(), Refusal> {
    let members = change.members.join(",");
    let request = ReconfigRequest {
        joining: Text::NULL,
        leaving: Text::NULL,
        new_members: Text::from(members.as_str()),
        current_config_id: change.version,
    };
    ask(address, login, &request).await?.map_err(refusal)
}

/// Asks the leader at `address` for other observers.
///
/// # Errors
/// In words.
pub async fn change_observers(
    address: SocketAddr,
    login: &str,
    change: &Observing,
) -> Result<(), Refusal> {
    let joining = change.joining.join(",");
    let leaving: Vec<String> = change.leaving.iter().map(ToString::to_string).collect();
    let leaving = leaving.join(",");
    let request = ReconfigRequest {
        joining: Text::from(joining.as_str()),
        leaving: Text::from(leaving.as_str()),
        new_members: Text::NULL,
        current_config_id: change.version,
    };
    ask(address, login, &request).await?.map_err(refusal)
}

/// Asks the leader at `address` to have another server lead.
///
/// # Errors
/// In words. That the connection ends is no error: a leader that goes sends its clients away, often
/// before it answers, and nothing is built on its answer.
pub async fn hand_over(
    address: SocketAddr,
    login: &str,
    succession: &Succession,
) -> Result<(), Refusal> {
    let leader = format!("leader={}", succession.next);
    let request = ReconfigRequest {
        joining: Text::from(leader.as_str()),
        leaving: Text::NULL,
        new_members: Text::NULL,
        current_config_id: succession.version,
    };
    match ask(address, login, &request).await? {
        Err(Error::ConnectionLoss) => Ok(()),
        answer => answer.map_err(refusal),
    }
}

async fn ask(
    address: SocketAddr,
    login: &str,
    request: &ReconfigRequest<'_>,
) -> Result<Result<(), Error>, Refusal> {
    let client = connect(address).await?;
    let asked = async {
        client.add_auth("digest", login.as_bytes()).await?;
        client.reconfig(request).await.map(drop)
    };
    let answer = in_time(asked).await;
    // Whatever it answered, the session is of no more use.
    let _ = in_time(client.close()).await;
    answer
}

/// Has something written. Opening a session is a transaction like any other: it is answered when a
/// majority of those that vote now has it. And it leaves nothing behind.
///
/// # Errors
/// In words.
pub async fn write(address: SocketAddr) -> Result<(), Refusal> {
    let client = connect(address).await?;
    in_time(client.close()).await?.map_err(refusal)
}

/// What a leader answers, if it does.
async fn in_time<T>(asked: impl Future<Output = T>) -> Result<T, Refusal> {
    let late = format!("the leader did not answer within {} s", ANSWER_MAX.as_secs());
    timeout(ANSWER_MAX, asked).await.map_err(|_| (late, FailureKind::Unanswered))
}

async fn connect(address: SocketAddr) -> Result<Client, Refusal> {
    let config = Config {
        session_timeout_ms: SESSION_MS,
        connect_timeout_ms: CONNECT_MAX_MS,
        ..Config::new(&address.to_string())
    };
    Client::connect(config).await.map(|(client, _events)| client).map_err(refusal)
}

/// What an error means for what is to be done next. Most pass when the world is looked at again.
fn refusal(error: Error) -> Refusal {
    match error {
        Error::Zookeeper(ErrorCode::NoAuth | ErrorCode::AuthFailed) => (
            "the leader rejects the credentials in the Secret".to_owned(),
            FailureKind::WrongPassword,
        ),
        Error::Zookeeper(ErrorCode::ReconfigDisabled | ErrorCode::BadArguments) => {
            (error.to_string(), FailureKind::Refused)
        }
        _ => (error.to_string(), FailureKind::NotNow),
    }
}
