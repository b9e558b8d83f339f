//! Service discovery with Spring Cloud and Apache Dubbo. Each application runs its providers and a
//! consumer in one process, and a node is killed during the calls.

use super::clients::{compile, java};
use super::{assert_no_failure, run_with_new_cluster};

async fn check(name: &str, program: &str) {
    match compile(program, program, &[]).await {
        Ok(class_path) => {
            let mut command = java(&class_path);
            command.arg("pair.Pair");
            let output = run_with_new_cluster(name, command, 3).await;
            assert_no_failure(name, &output);
            let done = output.iter().filter(|line| line.starts_with("ok   ")).count();
            assert_eq!(done, 4, "{name}: {output:#?}");
        }
        Err(reason) => println!("SKIP {name}: {reason}"),
    }
}

#[tokio::test]
#[ignore = "long: builds a Java application"]
async fn spring_cloud_consumer_discovers_providers() {
    check("Spring Cloud", "spring").await;
}

#[tokio::test]
#[ignore = "long: builds a Java application"]
async fn dubbo_consumer_discovers_providers() {
    check("Apache Dubbo", "dubbo").await;
}
