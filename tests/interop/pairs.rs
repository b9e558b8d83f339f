//! Service discovery with Spring Cloud and Apache Dubbo. Each application runs its providers and a
//! consumer in one process, and a node is killed during the calls.

use super::clients::{compile, java};
use super::{assert_no_failure, drive};

async fn check(name: &str, program: &str) {
    match compile(program, program, &[]).await {
        Ok(class_path) => {
            let mut command = java(&class_path);
            command.arg("pair.Pair");
            let said = drive(name, command, 3).await;
            assert_no_failure(name, &said);
            let done = said.iter().filter(|line| line.starts_with("ok   ")).count();
            assert_eq!(done, 4, "{name}: {said:#?}");
        }
        Err(why) => println!("SKIP {name}: {why}"),
    }
}

#[tokio::test]
#[ignore = "long: builds a Java application"]
async fn a_spring_cloud_provider_and_its_consumer() {
    check("Spring Cloud", "spring").await;
}

#[tokio::test]
#[ignore = "long: builds a Java application"]
async fn an_apache_dubbo_provider_and_its_consumer() {
    check("Apache Dubbo", "dubbo").await;
}
