//! A usage error ends a command before it reads a password or contacts a server.

use tokio::net::TcpListener;

use crate::harness::quorate_with;

const EXIT_USAGE: i32 = 2;

/// Invalid command lines, each with a part of its error message.
const INVALID_LINES: &[(&str, &str)] = &[
    // clap detects these errors.
    ("config get", "required arguments were not provided"),
    ("config list --group a/b", "a group cannot contain"),
    ("config revert --id 1 --to-revision 1", "cannot be used with"),
    ("config gray start a --ips host", "invalid IP address"),
    ("service weight orders heavy 127.0.0.1:1", "invalid value 'heavy'"),
    ("user add ci --generate --password-stdin", "cannot be used with"),
    ("migrate follow", "required arguments were not provided"),
    // A name that resembles a command or a flag does not run it.
    ("config rollback a", "run `quorate config revert`"),
    ("rollout revert 1", "run `quorate config revert --rollout-id ID`"),
    ("auth refusals", "unrecognized subcommand"),
    ("auth enforce --anyway", "unexpected argument"),
    ("cluster join 127.0.0.1:1 --give-up-data", "unexpected argument"),
    ("gray get a --context-path /nacos", "unexpected argument"),
    ("mcp delete a --rollout", "unexpected argument"),
    // The common flags are checked before a command runs.
    ("config publish a --json -o table", "--json cannot be used with"),
    ("user add ci --json -o table", "--json cannot be used with"),
    ("health --json -o table", "--json cannot be used with"),
    ("check missing --json -o table", "--json cannot be used with"),
    ("restore missing --data-dir missing --json -o table", "--json cannot be used with"),
    ("service list --username ci --profile missing", "profile"),
    ("login ci --profile missing", "profile"),
    ("health --profile missing", "profile"),
    // The command checks these itself.
    ("backup --stale now --username ci", "cannot be used with a subcommand"),
    ("backup --out missing ls", "cannot be used with a subcommand"),
    ("backup verify --username ci", "requires the path or URL of a backup"),
    ("cluster recover --username ci", "requires the --data-dir"),
];

#[tokio::test]
async fn usage_errors_precede_prompts_and_requests() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    let variables = [("QUORATE_SERVER", server.as_str())];
    for (line, message) in INVALID_LINES {
        let words: Vec<_> = line.split(' ').collect();
        // Standard input is empty, so a password prompt would fail with exit code 1. The listener
        // never responds, so a command that sends a request is still running when it is accepted.
        let output = tokio::select! {
            biased;
            _ = listener.accept() => panic!("`{line}` connected to the server"),
            output = quorate_with(&words, &variables, "") => output,
        };
        assert_eq!(output.code, Some(EXIT_USAGE), "{line}: {output:?}");
        assert!(output.stderr.contains(message), "{line}: {output:?}");
        assert_eq!(output.stdout, "", "{line}");
    }
}
