//! `quorate config export`: writes configurations to a directory or a ZIP archive.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::config::ConfigSummary;
use quorate::auth::permissions::RULES_GROUP;
use quorate::codec::archive::{self, ArchiveItem, Format};
use quorate::codec::date::zip_time;
use quorate::codec::name_filter;
use quorate::domain::config::omissions::Omission;
use quorate::domain::config::registry_gaps::ServiceEndpoints;
use quorate::domain::operation::config_kind::{BulkOperation, ConfigKind};
use quorate::platform::clock;
use serde::Serialize;

use super::args::ExportArgs;
use super::directory::{Folder, MAX_UNPACKED_BYTES, shallow_files};
use super::export_refusal::ExportRefusal;
use super::export_tree::{TreeExport, TreeOutcome};
use super::file_names::can_be_file;
use super::import_formats::{MAX_FILE_BYTES, has_extension};
use crate::cli::args::data::parameter;
use crate::cli::config::{omissions, secret_files};
use crate::cli::context::{CommandContext, namespace_check, seen_namespaces};
use crate::client::config_metadata::content_type_for;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::destination::{BinaryStream, Destination, PendingFile, name_of};
use crate::terminal::output::{pluralize, print_error, print_summary};
use crate::terminal::work_tree;

/// Maximum number of files that a note names.
const MAX_NAMED_FILES: usize = 10;

/// The `--json` output.
#[derive(Default, Serialize)]
struct ExportReport {
    configurations: usize,
    /// The configurations that the directory's `about.toml` excludes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unmanaged: Vec<String>,
    /// The files of deleted configurations that the export has removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    removed: Vec<String>,
    /// The other files that have no configuration on the server.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kept: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    omissions: Vec<Omission>,
}

/// The configurations to export.
struct ExportedConfigs {
    names: Vec<ResourceName>,
    /// The total size of their content.
    bytes: usize,
    /// The names that exist on the server, including those that cannot be exported.
    listed: BTreeSet<ResourceName>,
}

impl ExportArgs {
    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<String> {
        let destination = Destination::of(&self.path)?;
        work_tree::reject_escaping_links(&self.path)?;
        let stream = match destination {
            Destination::StandardOutput | Destination::Stream => {
                Some(BinaryStream::open(&self.path, &destination)?)
            }
            Destination::Directory | Destination::File(_) => None,
        };
        let is_stream = stream.is_some();
        let omissions = ctx
            .staged_omissions("is not exported", ctx.namespace.as_deref(), |name| {
                self.selects(ctx, name)
            })
            .await?;
        let mut report = ExportReport { omissions, ..ExportReport::default() };
        let selection = self.select(ctx, &mut report.omissions).await?;
        let result = if is_stream || has_extension(&self.path, "zip") {
            write_archive(ctx, &self.path, stream, &selection, &mut report.omissions).await
        } else {
            self.write_tree(ctx, &selection, &mut report).await
        };
        omissions::warn(&report.omissions);
        let path = name_of(&self.path);
        report.configurations = result.with_context(|| format!("cannot export to {path}"))?;
        let skipped = match report.unmanaged.len() {
            0 => String::new(),
            count => format!(", and skipped {count} that about.toml lists as unmanaged"),
        };
        let count = pluralize(report.configurations, "configuration");
        let mut summary = String::new();
        for name in &report.removed {
            summary.push_str(&format!("removed {name}, which was deleted on the server\n"));
        }
        summary.push_str(&format!("exported {count} to {path}{skipped}\n"));
        let summary = ctx.format_result(&report, summary);
        if is_stream {
            print_summary(&summary);
            return Ok(String::new());
        }
        Ok(summary)
    }

    fn selects(&self, ctx: &CommandContext, name: &ResourceName) -> bool {
        let filter = self.text.as_deref().unwrap_or_default().trim().to_lowercase();
        ctx.is_in_scope(name, ctx.group_flag.as_deref())
            && [&name.group, &name.name].iter().any(|part| name_filter::matches(&filter, part))
    }

    async fn select(
        &self,
        ctx: &CommandContext,
        omitted: &mut Vec<Omission>,
    ) -> Result<ExportedConfigs> {
        let filters = [
            ctx.namespace_query(),
            parameter("name", self.text.clone()),
            parameter("group", ctx.group_flag.clone()),
        ];
        let path = format!("/quorate/v1/configs?export=true&{}", filters.concat());
        let mut names = Vec::new();
        let mut bytes = 0;
        let listed = ctx.all_rows::<ConfigSummary>(&path).await?;
        let listed_names = listed.iter().map(|row| ResourceName::from(&row.name)).collect();
        let hidden = listed.iter().filter(|row| !row.is_readable()).count();
        if hidden > 0 {
            ensure!(
                hidden < listed.len(),
                "nothing to export: you may see the selected configurations only masked"
            );
            let hidden = pluralize(hidden, "configuration");
            print_error(&format!("warning: skipping {hidden} that you may see only masked"));
        }
        for row in listed.into_iter().filter(ConfigSummary::is_readable) {
            if ctx.group_flag.as_ref().is_none_or(|group| *group == row.name.group) {
                match row.kind().exclusion(BulkOperation::Copy) {
                    Some(reason) => {
                        omitted.push(Omission::skipped(row.name.parts(), "exported", reason))
                    }
                    None => {
                        names.push(ResourceName::from(&row.name));
                        bytes += row.bytes.unwrap_or_default();
                    }
                }
            }
        }
        if ctx.group_flag.is_some() || self.text.is_some() {
            omitted.extend(self.unselected_rules(ctx, &names).await?);
        }
        Ok(ExportedConfigs { names, bytes, listed: listed_names })
    }

    /// Reports the rules that govern the exported configurations, but that the filters leave out.
    async fn unselected_rules(
        &self,
        ctx: &CommandContext,
        names: &[ResourceName],
    ) -> Result<Vec<Omission>> {
        let namespaces: BTreeSet<&str> = names.iter().map(|name| name.namespace.as_str()).collect();
        // These namespaces have configurations, so an empty list of rules is no sign of a wrong ID.
        namespaces.iter().for_each(|id| seen_namespaces::dismiss(id));
        let scope = ctx.namespace_query();
        let path = format!("/quorate/v1/configs?{scope}group={RULES_GROUP}&");
        let mut rows = ctx.all_rows::<ConfigSummary>(&path).await?;
        rows.retain(|row| {
            row.kind() == ConfigKind::Rules
                && namespaces.contains(row.name.namespace.as_str())
                && !self.selects(ctx, &ResourceName::from(&row.name))
        });
        let reason =
            "the filter excludes it, so a copy lacks these masking, validation or policy rules";
        Ok(rows.iter().map(|row| Omission::skipped(row.name.parts(), "exported", reason)).collect())
    }

    async fn write_tree(
        &self,
        ctx: &CommandContext,
        selection: &ExportedConfigs,
        report: &mut ExportReport,
    ) -> Result<usize> {
        let mut tree = TreeExport::open(ctx, &self.path)?;
        let mut files = Vec::new();
        for name in &selection.names {
            if tree.unmanaged.contains(name) {
                report.unmanaged.push(name.to_string());
            } else if can_be_file(name) {
                files.push(name.clone());
            } else {
                print_error(&format!(
                    "skipped {name}: import ignores files with such names; export to a .zip file \
                     instead"
                ));
            }
        }
        if !files.is_empty() {
            check_layout(ctx, &self.path).await?;
        }
        let mut count = 0;
        let mut reader = ctx.read_current(&files);
        while let Some((name, live)) = reader.next().await? {
            if exported(name, &live, &mut report.omissions).is_some() {
                tree.add(name, &live).await?;
                count += 1;
            }
        }
        let mut absent = tree.file_names(ctx.namespace.as_deref());
        absent.retain(|name| self.selects(ctx, name) && !selection.listed.contains(name));
        if selection.listed.is_empty() && absent.is_empty() {
            namespace_check::reject_unknown(ctx).await?;
        }
        let TreeOutcome { removed, kept, recreated } = tree.finish(&absent, self.force).await?;
        note_files("recreated", &recreated, "that had been deleted only locally");
        note_files("kept", &kept, "without a configuration that you can see on the server");
        report.removed = removed;
        report.kept = kept;
        Ok(count)
    }
}

/// Fails if a directory has the server's configurations in another layout. The export would make it a
/// tree, in which `apply` no longer reads these files.
async fn check_layout(ctx: &CommandContext, root: &Path) -> Result<()> {
    let files = shallow_files(root);
    if files.is_empty() {
        return Ok(());
    }
    for row in ctx.all_rows::<ConfigSummary>("/quorate/v1/configs?").await? {
        let ResourceName { group, name, .. } = ResourceName::from(&row.name);
        if let Some(file) = files.get(&name).or(files.get(&format!("{group}/{name}"))) {
            bail!(
                "it has the configuration {file}, which `apply` would no longer read next to the \
                 export's NAMESPACE/GROUP/DATA-ID files. If the directory is part of a tree, export to \
                 the root of that tree. Otherwise export to a new directory, and copy the files from \
                 there. Nothing was written"
            );
        }
    }
    Ok(())
}

fn note_files(verb: &str, names: &[String], description: &str) {
    if names.is_empty() {
        return;
    }
    let mut named: Vec<_> = names.iter().take(MAX_NAMED_FILES).cloned().collect();
    if names.len() > MAX_NAMED_FILES {
        named.push(format!("and {} more", names.len() - MAX_NAMED_FILES));
    }
    let files = pluralize(names.len(), "file");
    print_error(&format!("note: {verb} {files} {description}: {}", named.join(", ")));
}

/// Returns the content of a configuration, or `None` if it was deleted after listing.
fn exported<'a>(
    name: &ResourceName,
    live: &'a CurrentConfig,
    omitted: &mut Vec<Omission>,
) -> Option<&'a str> {
    let content = live.content()?;
    let endpoints = ServiceEndpoints::of(name.parts(), content.as_bytes());
    omitted.extend(endpoints.map(|it| it.omission(name.parts(), "are not exported")));
    Some(content)
}

async fn write_archive(
    ctx: &CommandContext,
    path: &Path,
    stream: Option<BinaryStream>,
    ExportedConfigs { names, bytes, .. }: &ExportedConfigs,
    omitted: &mut Vec<Omission>,
) -> Result<usize> {
    let namespaces: BTreeSet<_> = names.iter().map(|name| name.namespace.as_str()).collect();
    ensure!(
        namespaces.len() <= 1,
        "a ZIP archive holds one namespace; select one of {} with --namespace",
        Vec::from_iter(namespaces).join(", ")
    );
    ensure!(
        names.len() < archive::MAX_ENTRIES && *bytes <= MAX_UNPACKED_BYTES,
        "a ZIP archive is limited to {} configurations and {} MiB of content, but the selection has \
         {} and {} MiB; export to a directory instead",
        // The metadata is an entry too.
        archive::MAX_ENTRIES - 1,
        MAX_UNPACKED_BYTES >> 20,
        names.len(),
        bytes.div_ceil(1 << 20)
    );
    let mut items = Vec::new();
    let mut with_secrets = Vec::new();
    let mut reader = ctx.read_current(names);
    while let Some((name, live)) = reader.next().await? {
        let Some(content) = exported(name, &live, omitted) else { continue };
        if stream.is_none() && secret_files::has_secret(ctx, name, &live, content).await? {
            with_secrets.push(name);
        }
        let metadata = live.explicit_metadata(name);
        if metadata.r#use.is_some() || metadata.effect.is_some() || metadata.schema.is_some() {
            print_error(&format!(
                "{name}: a ZIP archive cannot store the use, effect and schema fields; export to a \
                 directory to keep them"
            ));
        }
        items.push(ArchiveItem {
            group: name.group.clone(),
            data_id: name.name.clone(),
            content: content.to_owned().into(),
            kind: metadata.content_type.unwrap_or_else(|| content_type_for(&name.name).to_owned()),
            app: metadata.app,
            tags: metadata.tags,
            description: metadata.description.unwrap_or_default(),
            encrypted_data_key: metadata.encrypted_data_key.unwrap_or_default(),
        });
    }
    let count = items.len();
    ensure!(count > 0, "no configuration matches; check the namespace and the filters");
    let bytes = archive::write(items, Format::New { with_tags: true }, zip_time(clock::unix_ms()))?;
    check_importable(path, &bytes, count)
        .context("the archive could not be imported again, so export to a directory instead")?;
    match stream {
        Some(mut stream) => stream.write(&bytes).and_then(|()| stream.finish())?,
        None => write_archive_file(ctx, path, &bytes, &with_secrets)?,
    }
    Ok(count)
}

fn write_archive_file(
    ctx: &CommandContext,
    path: &Path,
    archive: &[u8],
    with_secrets: &[&ResourceName],
) -> Result<()> {
    let Destination::File(target) = Destination::of(path)? else {
        bail!("{} is not a regular file", path.display());
    };
    let resolved = work_tree::resolve(&target);
    let secrets: Vec<_> = with_secrets.iter().map(|name| (*name, resolved.as_path())).collect();
    let mut refusal = ExportRefusal::default();
    refusal.add_secrets(ctx, &secrets);
    refusal.check("Choose a path that Git ignores, or pass --reveal to write them")?;
    let mut file = PendingFile::create(target)?;
    file.write(archive)?;
    Ok(file.commit()?)
}

fn check_importable(path: &Path, archive: &[u8], count: usize) -> Result<()> {
    let size = archive.len() as u64;
    ensure!(size <= MAX_FILE_BYTES, "it has {size} bytes, but the limit is {MAX_FILE_BYTES} bytes");
    let input =
        Folder { path, encoding: None, namespace: None, group: None }.read_archive(archive)?;
    ensure!(input.configs.len() == count, "import would ignore {}", input.ignored.join(", "));
    Ok(())
}
