//! Health check of a MySQL server. Without a configured user, the greeting alone decides. MySQL
//! blocks a host after 100 aborted handshakes (`max_connect_errors`), so the check then still
//! completes a login as an unknown user and disconnects cleanly.

mod password;

use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::failure::CheckFailure;

/// The login of a checker without a user. It need not exist, because a rejected login also
/// completes the MySQL handshake.
const UNKNOWN_USER: MysqlLogin<'_> = MysqlLogin { user: "quorate", password: "", statement: None };
/// Maximum size of a packet that is read, and so of a row. A greeting has about 80 bytes.
const MAX_BYTES: usize = 64 << 10;
/// Maximum number of authentication round trips.
const ROUNDS: usize = 4;

/// MySQL packet types, given by the first payload byte: OK, authentication method switch, and
/// error.
const OK: u8 = 0;
const SWITCH: u8 = 0xfe;
const ERROR: u8 = 0xff;
/// The packet type of further authentication data, and the steps of `caching_sha2_password`.
const MORE_DATA: u8 = 1;
const REQUEST_PUBLIC_KEY: u8 = 2;
const PASSWORD_CACHED: u8 = 3;
const PASSWORD_NEEDED: u8 = 4;
/// The packet type that ends the columns, and then the rows, of a result.
const EOF: u8 = 0xfe;
/// The result row by which Nacos recognizes a replica, and fails the check.
const READ_ONLY_ROW: &[u8] = b"\x09read_only\x02ON";
/// MySQL's `COM_QUERY` command.
const QUERY: u8 = 3;

/// The MySQL capability flags that the check always sends: `CLIENT_LONG_PASSWORD`,
/// `CLIENT_PROTOCOL_41` and `CLIENT_SECURE_CONNECTION`.
const CAPABILITIES: u32 = 1 | 0x200 | 0x8000;
/// MySQL's `CLIENT_PLUGIN_AUTH` capability flag, which means that the client names its
/// authentication method.
const PLUGIN_AUTH: u32 = 0x8_0000;
/// The maximum packet size announced to the server.
const MAX_PACKET_BYTES: u32 = 1 << 24;
/// MySQL's ID for the `utf8_general_ci` collation, which the login packet declares.
const UTF8: u8 = 33;
/// The payload of MySQL's `COM_QUIT` command, which closes the session cleanly.
const QUIT: &[u8] = &[1];

/// The account that a check logs in with, and the SQL statement that it runs.
#[derive(Clone, Copy)]
pub(super) struct MysqlLogin<'a> {
    pub(super) user: &'a str,
    pub(super) password: &'a str,
    pub(super) statement: Option<&'a str>,
}

/// Checks a server on a new connection.
pub(super) async fn check(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    login: Option<MysqlLogin<'_>>,
    step_timeout: Duration,
) -> Result<(), CheckFailure> {
    let mut header = [0; 5];
    match timeout(step_timeout, stream.read_exact(&mut header)).await {
        Ok(Ok(_)) => {}
        Ok(Err(_)) | Err(_) => return Err(CheckFailure::NoResponse),
    }
    let [low, middle, high, _, first] = header;
    if first == ERROR {
        return Err(CheckFailure::MysqlError);
    }
    let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
    let session = session(stream, length.saturating_sub(1), login.unwrap_or(UNKNOWN_USER));
    match timeout(step_timeout, session).await {
        _ if login.is_none() => Ok(()),
        Ok(Some(true)) => Ok(()),
        Ok(Some(false)) => Err(CheckFailure::MysqlError),
        Ok(None) | Err(_) => Err(CheckFailure::NoResponse),
    }
}

/// Reads the rest of the greeting, logs in and runs the statement. Returns whether both succeeded,
/// or `None` on an unexpected response.
async fn session(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    rest: usize,
    login: MysqlLogin<'_>,
) -> Option<bool> {
    let greeting = body(stream, rest).await?;
    stream.write_all(&packet(1, &response(&greeting, login)?)?).await.ok()?;
    if !authenticate(stream, login.password).await? {
        return Some(false);
    }
    let is_healthy = match login.statement {
        Some(statement) => query(stream, statement).await?,
        None => true,
    };
    drop(stream.write_all(&packet(0, QUIT)?).await);
    Some(is_healthy)
}

/// Responds to the server's challenges, and returns whether it accepts the login.
async fn authenticate(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    password: &str,
) -> Option<bool> {
    let mut challenge = Vec::new();
    for _ in 0..ROUNDS {
        let (number, payload) = receive(stream).await?;
        let reply = match payload.as_slice() {
            [OK, ..] => return Some(true),
            [ERROR, ..] => return Some(false),
            [SWITCH, request @ ..] => {
                let mut parts = request.splitn(2, |byte| *byte == 0);
                let method = parts.next()?;
                let data = parts.next().unwrap_or_default();
                challenge = data.strip_suffix(&[0]).unwrap_or(data).to_vec();
                password::scramble(method, password, &challenge)
            }
            [MORE_DATA, PASSWORD_CACHED] => continue,
            _ if password.is_empty() => vec![0],
            [MORE_DATA, PASSWORD_NEEDED] => vec![REQUEST_PUBLIC_KEY],
            [MORE_DATA, key @ ..] => password::encrypt(key, password, &challenge)?,
            _ => return None,
        };
        stream.write_all(&packet(number.wrapping_add(1), &reply)?).await.ok()?;
    }
    None
}

/// Runs a statement, and returns whether it succeeds without reporting a read-only server.
async fn query(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    statement: &str,
) -> Option<bool> {
    stream.write_all(&packet(0, &[&[QUERY], statement.as_bytes()].concat())?).await.ok()?;
    if let kind @ (OK | ERROR) = *receive(stream).await?.1.first()? {
        return Some(kind == OK);
    }
    let mut has_columns = false;
    let mut is_read_only = false;
    loop {
        match receive(stream).await?.1.as_slice() {
            [ERROR, ..] => return Some(false),
            [EOF, ..] if has_columns => return Some(!is_read_only),
            [EOF, ..] => has_columns = true,
            row => is_read_only |= row == READ_ONLY_ROW,
        }
    }
}

/// Reads a packet, and returns its sequence number and payload.
async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> Option<(u8, Vec<u8>)> {
    let [low, middle, high, number] = stream.read_u32_le().await.ok()?.to_le_bytes();
    Some((number, body(stream, u32::from_le_bytes([low, middle, high, 0]) as usize).await?))
}

async fn body(stream: &mut (impl AsyncRead + Unpin), length: usize) -> Option<Vec<u8>> {
    let mut body = vec![0; Some(length).filter(|length| *length <= MAX_BYTES)?];
    stream.read_exact(&mut body).await.ok()?;
    Some(body)
}

fn packet(number: u8, body: &[u8]) -> Option<Vec<u8>> {
    let [low, middle, high, _] = u32::try_from(body.len()).ok()?.to_le_bytes();
    Some([&[low, middle, high, number][..], body].concat())
}

/// Builds the login packet's payload (MySQL's `HandshakeResponse41`). `greeting` is the server's
/// first packet, starting after the protocol version byte.
fn response(greeting: &[u8], login: MysqlLogin<'_>) -> Option<Vec<u8>> {
    // The NUL-terminated server version is followed by the connection ID, eight bytes of the
    // challenge, a NUL, and the lower half of the capability flags.
    let name = greeting.iter().position(|byte| *byte == 0)?;
    let (start, after) = greeting.get(name + 1 + 4..)?.split_at_checked(8)?;
    let [_, low_1, low_2, _, _, _, high_1, high_2, rest @ ..] = after else { return None };
    // The other twelve bytes of the challenge follow its length and ten reserved bytes.
    let challenge = [start, rest.get(11..23).unwrap_or_default()].concat();
    let scramble = password::scramble(password::NATIVE, login.password, &challenge);
    let server_flags = u32::from_le_bytes([*low_1, *low_2, *high_1, *high_2]);
    let client_flags = CAPABILITIES | (server_flags & PLUGIN_AUTH);
    let mut response =
        [&client_flags.to_le_bytes()[..], &MAX_PACKET_BYTES.to_le_bytes(), &[UTF8], &[0; 23]]
            .concat();
    response.extend_from_slice(login.user.as_bytes());
    response.extend_from_slice(&[0, u8::try_from(scramble.len()).ok()?]);
    response.extend(scramble);
    if client_flags & PLUGIN_AUTH != 0 {
        response.extend_from_slice(password::NATIVE);
        response.push(0);
    }
    Some(response)
}

/// Entry point of the fuzz target `mysql_check`. The first byte is the length of the greeting, and
/// the others are what the server sends. No response may cause a panic.
pub fn fuzz(bytes: &[u8]) {
    let Some((length, responses)) = bytes.split_first() else { return };
    let mut stream = tokio::io::join(responses, tokio::io::sink());
    let login = MysqlLogin { user: "user", password: "password", statement: Some("select 1") };
    let _any_outcome = session(&mut stream, usize::from(*length), login).now_or_never();
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a MySQL 8 greeting without the packet header and protocol version.
    fn greeting() -> Vec<u8> {
        let mut greeting = b"8.0.36\0".to_vec();
        greeting.extend_from_slice(&[9, 0, 0, 0]);
        greeting.extend_from_slice(b"12345678\0");
        greeting.extend_from_slice(&[0xff, 0xff, 0xff, 2, 0, 0xff, 0xdf, 21]);
        greeting.extend_from_slice(&[0; 10]);
        greeting.extend_from_slice(b"123456789012\0caching_sha2_password\0");
        greeting
    }

    async fn next(stream: &mut (impl AsyncRead + Unpin)) -> (u8, Vec<u8>) {
        receive(stream).await.unwrap()
    }

    #[tokio::test]
    async fn login_and_statement_decide_health() {
        let ok: &[u8] = &[OK];
        let error: &[u8] = &[ERROR];
        let eof: &[u8] = &[EOF];
        let result = |row: &'static [u8]| vec![ok, &[2], b"\x03def", b"\x03def", eof, row, eof];
        let login = MysqlLogin { user: "u", password: "p", statement: Some("select 1") };
        let run = async |input: &[u8]| {
            let mut stream = tokio::io::join(input, tokio::io::sink());
            check(&mut stream, Some(login), Duration::from_secs(10)).await
        };
        for (packets, expected) in [
            (vec![error], Err(CheckFailure::MysqlError)),
            (vec![ok, error], Err(CheckFailure::MysqlError)),
            (vec![ok, ok], Ok(())),
            (result(b"\x09read_only\x03OFF"), Ok(())),
            (result(READ_ONLY_ROW), Err(CheckFailure::MysqlError)),
        ] {
            let mut input = packet(0, &[&[10][..], &greeting()].concat()).unwrap();
            input.extend(packets.iter().flat_map(|payload| packet(2, payload).unwrap()));
            assert_eq!(run(&input).await, expected, "{packets:?}");
            for length in 0..input.len() {
                assert_eq!(run(&input[..length]).await, Err(CheckFailure::NoResponse));
            }
        }
    }

    #[tokio::test]
    async fn check_completes_handshake_before_disconnecting() {
        for (is_accepted, end) in [(true, vec![1, 0, 0, 0, 1]), (false, Vec::new())] {
            let (mut server, mut client) = tokio::io::duplex(4096);
            let serve = async {
                let payload = [&[10][..], &greeting()].concat();
                server.write_all(&packet(0, &payload).unwrap()).await.unwrap();
                let (number, login) = next(&mut server).await;
                assert_eq!((number, login[0] & 1, login[1] & 2), (1, 1, 2));
                assert!(login.ends_with(b"quorate\0\0mysql_native_password\0"), "{login:?}");
                let switch = [&[SWITCH][..], b"caching_sha2_password\0x\0"].concat();
                server.write_all(&packet(2, &switch).unwrap()).await.unwrap();
                assert_eq!(next(&mut server).await, (3, Vec::new()));
                let verdict =
                    if is_accepted { vec![OK, 0, 0, 2, 0, 0, 0] } else { vec![ERROR, 21, 4] };
                server.write_all(&packet(4, &verdict).unwrap()).await.unwrap();
                let mut rest = Vec::new();
                server.read_to_end(&mut rest).await.unwrap();
                rest
            };
            let run_check = async {
                let result = check(&mut client, None, Duration::from_secs(10)).await;
                drop(client);
                result
            };
            let (rest, result) = tokio::join!(serve, run_check);
            assert_eq!((result, rest), (Ok(()), end));
        }
    }
}
