//! Health check that waits for a MySQL server's greeting. MySQL blocks a host after 100 aborted
//! handshakes (`max_connect_errors`), so the check completes a login as an unknown user and
//! disconnects cleanly. It never sends a password, because clients choose the instance addresses.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::CHECK_TIMEOUT;
use super::failure::CheckFailure;

/// The MySQL user name that the check logs in with. It need not exist, because a rejected login
/// also completes the MySQL handshake.
const USER: &[u8] = b"quorate";
/// Maximum size of a packet that is read. A greeting has about 80 bytes.
const MAX_BYTES: usize = 4096;
/// Maximum number of authentication round trips.
const ROUNDS: usize = 4;

/// MySQL packet types, given by the first payload byte: OK, authentication method switch, and
/// error.
const OK: u8 = 0;
const SWITCH: u8 = 0xfe;
const ERROR: u8 = 0xff;

/// The MySQL capability flags that the check always sends: `CLIENT_LONG_PASSWORD`,
/// `CLIENT_PROTOCOL_41` and `CLIENT_SECURE_CONNECTION`.
const CAPABILITIES: u32 = 1 | 0x200 | 0x8000;
/// MySQL's `CLIENT_PLUGIN_AUTH` capability flag, which means that the client names its
/// authentication method.
const PLUGIN_AUTH: u32 = 0x8_0000;
const METHOD: &[u8] = b"mysql_native_password\0";
/// The maximum packet size announced to the server.
const MAX_PACKET_BYTES: u32 = 1 << 24;
/// MySQL's ID for the `utf8_general_ci` collation, which the login packet declares.
const UTF8: u8 = 33;
/// The payload of MySQL's `COM_QUIT` command, which closes the session cleanly.
const QUIT: &[u8] = &[1];

/// Checks a server on a new connection.
pub(super) async fn check(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> Result<(), CheckFailure> {
    let mut header = [0; 5];
    match timeout(CHECK_TIMEOUT, stream.read_exact(&mut header)).await {
        Ok(Ok(_)) => {}
        Ok(Err(_)) | Err(_) => return Err(CheckFailure::NoResponse),
    }
    let [low, middle, high, _, first] = header;
    if first == ERROR {
        return Err(CheckFailure::MysqlError);
    }
    let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
    // The greeting proves that the server is healthy, whatever the login's outcome.
    drop(timeout(CHECK_TIMEOUT, log_in(stream, length.saturating_sub(1))).await);
    Ok(())
}

/// Reads the rest of the greeting and logs in. Returns `None` on an unexpected response.
async fn log_in(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), rest: usize) -> Option<()> {
    let greeting = body(stream, rest).await?;
    stream.write_all(&packet(1, &response(&greeting)?)?).await.ok()?;
    for _ in 0..ROUNDS {
        let mut header = [0; 4];
        stream.read_exact(&mut header).await.ok()?;
        let [low, middle, high, number] = header;
        let payload = body(stream, u32::from_le_bytes([low, middle, high, 0]) as usize).await?;
        match *payload.first()? {
            ERROR => return Some(()),
            OK => return stream.write_all(&packet(0, QUIT)?).await.ok(),
            // Respond to a method switch or a request for more data with an empty password.
            SWITCH => stream.write_all(&packet(number.wrapping_add(1), &[])?).await.ok()?,
            _ => stream.write_all(&packet(number.wrapping_add(1), &[0])?).await.ok()?,
        }
    }
    None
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
fn response(greeting: &[u8]) -> Option<Vec<u8>> {
    // The NUL-terminated server version is followed by the connection ID, eight bytes of the
    // challenge, a NUL, and the lower half of the capability flags.
    let name = greeting.iter().position(|byte| *byte == 0)?;
    let (_, after) = greeting.split_at_checked(name + 1 + 4 + 8 + 1)?;
    let [low_1, low_2, _, _, _, high_1, high_2, ..] = after else { return None };
    let server_flags = u32::from_le_bytes([*low_1, *low_2, *high_1, *high_2]);
    let client_flags = CAPABILITIES | (server_flags & PLUGIN_AUTH);
    let mut response =
        [&client_flags.to_le_bytes()[..], &MAX_PACKET_BYTES.to_le_bytes(), &[UTF8], &[0; 23]]
            .concat();
    response.extend_from_slice(USER);
    // The user name's terminator, and an empty authentication response.
    response.extend_from_slice(&[0, 0]);
    if client_flags & PLUGIN_AUTH != 0 {
        response.extend_from_slice(METHOD);
    }
    Some(response)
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
        let mut header = [0; 4];
        stream.read_exact(&mut header).await.unwrap();
        let length = u32::from_le_bytes([header[0], header[1], header[2], 0]) as usize;
        (header[3], body(stream, length).await.unwrap())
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
                let result = check(&mut client).await;
                drop(client);
                result
            };
            let (rest, result) = tokio::join!(serve, run_check);
            assert_eq!((result, rest), (Ok(()), end));
        }
    }
}
