//! Whether a server of MySQL greets. One that is left after its greeting a hundred times blocks the host
//! that does so (`max_connect_errors`), so the check goes on to a login, as nobody whom the server knows,
//! and ends in good order. It sends no password: instances are wherever clients say.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::{LIMIT, ProbeResult};

/// Who logs in. A refusal is as good as any other end.
const USER: &[u8] = b"quorate";
/// Longest packet that is read: greetings have some eighty bytes.
const MAX_BYTES: usize = 4096;
/// Packets until a login is decided.
const ROUNDS: usize = 4;

/// First bytes of packets.
const OK: u8 = 0;
const SWITCH: u8 = 0xfe;
const ERROR: u8 = 0xff;

/// Long passwords, the protocol of 4.1 and its way to log in.
const CAPABILITIES: u32 = 1 | 0x200 | 0x8000;
/// The server is told by which method a client logs in.
const NAMES_METHOD: u32 = 0x8_0000;
const METHOD: &[u8] = b"mysql_native_password\0";
/// Longest packet that this side takes, as far as the server is told.
const LONGEST: u32 = 1 << 24;
/// How texts are written.
const UTF8: u8 = 33;
/// The command that ends a connection.
const QUIT: &[u8] = &[1];

/// Asks a server that was just connected to.
pub(super) async fn ask(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> ProbeResult {
    let mut head = [0; 5];
    match timeout(LIMIT, stream.read_exact(&mut head)).await {
        Ok(Ok(_)) => {}
        Ok(Err(_)) | Err(_) => return ProbeResult::Ill,
    }
    let [low, middle, high, _, first] = head;
    if first == ERROR {
        return ProbeResult::Down;
    }
    let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
    // It has greeted, whatever comes of the rest.
    drop(timeout(LIMIT, log_in(stream, length.saturating_sub(1))).await);
    ProbeResult::Well
}

/// Reads the rest of a greeting and logs in; `None` when the server has other ideas.
async fn log_in(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), rest: usize) -> Option<()> {
    let greeting = body(stream, rest).await?;
    stream.write_all(&packet(1, &response(&greeting)?)?).await.ok()?;
    for _ in 0..ROUNDS {
        let mut head = [0; 4];
        stream.read_exact(&mut head).await.ok()?;
        let [low, middle, high, number] = head;
        let said = body(stream, u32::from_le_bytes([low, middle, high, 0]) as usize).await?;
        match *said.first()? {
            ERROR => return Some(()),
            OK => return stream.write_all(&packet(0, QUIT)?).await.ok(),
            // Another method, or more of the same one: nothing is the password of nobody.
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

/// The answer to a greeting: its version has been read.
fn response(greeting: &[u8]) -> Option<Vec<u8>> {
    // The server's name ends with a 0; behind it are the number of the connection, eight bytes of a
    // challenge, a 0, and the lower half of what the server can do.
    let name = greeting.iter().position(|byte| *byte == 0)?;
    let (_, after) = greeting.split_at_checked(name + 1 + 4 + 8 + 1)?;
    let [low_1, low_2, _, _, _, high_1, high_2, ..] = after else { return None };
    let can = u32::from_le_bytes([*low_1, *low_2, *high_1, *high_2]);
    let does = CAPABILITIES | (can & NAMES_METHOD);
    let mut response =
        [&does.to_le_bytes()[..], &LONGEST.to_le_bytes(), &[UTF8], &[0; 23]].concat();
    response.extend_from_slice(USER);
    // The end of the name, and no bytes of an answer to the challenge.
    response.extend_from_slice(&[0, 0]);
    if does & NAMES_METHOD != 0 {
        response.extend_from_slice(METHOD);
    }
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A greeting of a server of MySQL 8, without its head and its version.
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
        let mut head = [0; 4];
        stream.read_exact(&mut head).await.unwrap();
        let length = u32::from_le_bytes([head[0], head[1], head[2], 0]) as usize;
        (head[3], body(stream, length).await.unwrap())
    }

    #[tokio::test]
    async fn a_check_ends_as_a_login_does() {
        for (is_let_in, end) in [(true, vec![1, 0, 0, 0, 1]), (false, Vec::new())] {
            let (mut server, mut client) = tokio::io::duplex(4096);
            let serve = async {
                let whole = [&[10][..], &greeting()].concat();
                server.write_all(&packet(0, &whole).unwrap()).await.unwrap();
                let (number, login) = next(&mut server).await;
                assert_eq!((number, login[0] & 1, login[1] & 2), (1, 1, 2));
                assert!(login.ends_with(b"quorate\0\0mysql_native_password\0"), "{login:?}");
                let switch = [&[SWITCH][..], b"caching_sha2_password\0x\0"].concat();
                server.write_all(&packet(2, &switch).unwrap()).await.unwrap();
                assert_eq!(next(&mut server).await, (3, Vec::new()));
                let verdict =
                    if is_let_in { vec![OK, 0, 0, 2, 0, 0, 0] } else { vec![ERROR, 21, 4] };
                server.write_all(&packet(4, &verdict).unwrap()).await.unwrap();
                let mut rest = Vec::new();
                server.read_to_end(&mut rest).await.unwrap();
                rest
            };
            let ask = async {
                let answer = ask(&mut client).await;
                drop(client);
                answer
            };
            let (rest, answer) = tokio::join!(serve, ask);
            assert_eq!((answer, rest), (ProbeResult::Well, end));
        }
    }
}
