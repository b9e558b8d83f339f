//! Tests which missing configs are reported.

use super::*;

/// Parses configs of the form `[[NAMESPACE/]GROUP/]NAME`.
fn configs(text: &str) -> Vec<ItemName> {
    let parse = |text: &str| {
        let mut parts = text.rsplit('/');
        let [name, group, namespace] =
            ["", "G", "prod"].map(|it| parts.next().unwrap_or(it).into());
        ItemName { kind: ClientItemKind::Config, namespace, group, name }
    };
    text.split_whitespace().map(parse).collect()
}

/// Returns the suggestion of each warning.
fn warnings(listened: &str, existing: &str) -> Vec<ItemName> {
    let mut suggester = Suggester::new([("prod", "Production"), ("dev", "dev")].into_iter());
    let unrelated = (0..100).flat_map(|it| configs(&format!("vets-{it}.yml {it}-service.yml")));
    suggester.extend(unrelated.chain(configs(existing)));
    let listener = |name| {
        let status =
            if configs(existing).contains(&name) { ItemStatus::Ok } else { ItemStatus::Absent };
        let used = ItemUse::new(0, ItemRelation::Listens, status);
        (ReportedItem { name, down_since_ms: None }, used)
    };
    let uses: Vec<_> = configs(listened).into_iter().map(listener).collect();
    let uses: Vec<_> = uses.iter().map(|(item, used)| (item, used)).collect();
    let items =
        check_items(&[uses], ClientPhase::Running, &HarmfulChanges::default(), &mut suggester)
            .into_iter();
    items.filter(|it| it.finding.is_some()).map(|it| it.suggestion.unwrap().item).collect()
}

#[test]
fn suggestion_for_display_name_keeps_group() {
    let suggested = warnings("Production/H/app.yml", "prod/A/app.yml prod/H/app.yml");
    assert_eq!(suggested, configs("prod/H/app.yml"));
}

const SPRING: &str = "vets-service vets-service.yml vets-service-prd.yml";

#[test]
fn optional_configs_cause_no_warning() {
    for (listened, existing) in [
        (SPRING, ""),
        (SPRING, "vets-service"),
        (SPRING, "vets-service.yml vets-service-pre.yml vets-service-prd2.yml"),
        (SPRING, "vets-service-prd.yml other/vets-service.yml"),
        (SPRING, "pets-service.yml pets-service-prd.yml vet-service.yml vets-services.yml"),
        (SPRING, "dev/G/vets-service.yml dev/G/vets-service-prd.yml"),
        ("vets vets.properties vets.yml", "vets.yml"),
        ("vets.yml debug.yml", "vets.yml dev/G/debug.yml"),
        ("db shard-1.yml service-a.yml", "db shard-2.yml service-b.yml"),
        ("vets-flow-rules SEATA_GROUP/seata.properties", ""),
        ("vets.tag-router vets/dubbo.properties", "pets.tag-router dubbo/dubbo.properties"),
    ] {
        assert_eq!(warnings(listened, existing), [], "{listened} with {existing}");
    }
}

#[test]
fn mistake_causes_one_warning() {
    for (listened, intended) in [
        (SPRING, "vets-service.yaml"),
        (SPRING, "vets-service-prd.properties"),
        (SPRING, "Vets_Service.yml"),
        (SPRING, "vets-servce.yml"),
        (SPRING, "evts-service.yml"),
        (SPRING, "other/vets-service.yml"),
        ("Production/G/vets Production/G/vets.yml", "vets.yml"),
        ("live/G/vets live/G/vets.yml", "vets.yml"),
        ("PROD/G/vets.yml", "vets.yml"),
        ("public/G/vets.yml", "vets.yml"),
        ("vets-service", "vets-service.yml"),
        ("vets-service.ymll", "vets-service.yml"),
        ("vet-service.yml", "vets-service.yml"),
        ("g/vets.yaml", "vets.yml"),
    ] {
        assert_eq!(warnings(listened, intended), configs(intended), "{listened}");
    }
}
