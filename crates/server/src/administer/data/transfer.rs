//! Entry point of `quorate apply`, `quorate config import` and `quorate config export`.

use std::path::{Path, PathBuf};

use serde_json::json;

use super::about::About;
pub(crate) use super::apply::ApplyTask;
pub(crate) use super::exports::DefaultNames;
use super::folder::{self, Described};
use super::name::Name;
use super::{Desk, Printout};
use crate::administer::show::{complain, text};

/// A command that transfers configurations between files and the server.
#[derive(Debug, Clone)]
pub(crate) enum TransferTask {
    Apply(ApplyTask),
    Export { folder: PathBuf, query: String },
}

impl TransferTask {
    pub(super) async fn perform(self, desk: &Desk) -> Result<Printout, String> {
        match self {
            Self::Apply(task) => task.perform(desk).await,
            Self::Export { folder, query } => Ok(export(desk, &folder, &query).await?.into()),
        }
    }
}

async fn export(desk: &Desk, target: &Path, query: &str) -> Result<String, String> {
    let path = format!("/quorate/v1/configs?{}{query}", desk.bounds());
    let (rows, _) = desk.rows(&path, "configs", usize::MAX).await?;
    let (mut described, mut count) = (Described::read(target)?, 0);
    for it in &rows {
        let [namespace, group, data_id] =
            ["namespace", "group", "dataId"].map(|key| text(&it[key]));
        let name = Name::new(&namespace, &group, &data_id);
        if !folder::can_be_file(&name) {
            complain(&format!("{name} is left out: files with such names are passed over"));
            continue;
        }
        // It may have been removed meanwhile.
        let live = desk.live(&name).await?;
        let Some(content) = live.content() else { continue };
        folder::write(target, &name, content)?;
        described.put(&name, About::of(&live, &name));
        count += 1;
    }
    described.write(target)?;
    let shown = format!("{count} configurations are in {}\n", target.display());
    Ok(desk.told(&json!({"configurations": count}), shown))
}
