//! `quorate config export`: writes configurations to a directory or a ZIP archive.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::config::ConfigSummary;
use quorate::codec::archive::{self, ArchiveItem, Format};
use quorate::codec::date::zip_time;
use quorate::codec::form::encoded;
use quorate::codec::name_filter;
use quorate::domain::config::masking::{ConfigMasking, ContentVersion};
use quorate::domain::config::omissions::Omission;
use quorate::domain::config::registry_gaps::ServiceEndpoints;
use quorate::domain::operation::config_kind::{BulkOperation, ConfigKind};
use quorate::platform::clock;
use quorate_core::content::ContentType;
use serde::Serialize;

use super::args::ExportArgs;
use super::directory::{Folder, MAX_UNPACKED_BYTES};
use super::file_names::can_be_file;
use super::import_formats::{MAX_FILE_BYTES, has_extension};
use super::unmanaged::UnmanagedConfigs;
use crate::cli::config::omissions;
use crate::cli::context::CommandContext;
use crate::client::config_metadata::{FileMetadata, MetadataFile, content_type_for};
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;
use crate::terminal::destination::{BinaryStream, Destination, name_of};
use crate::terminal::output::{pluralize, print_error, print_summary};

/// Maximum number of files that the warning about secrets names.
const MAX_NAMED_FILES: usize = 10;

/// The `--json` output.
#[derive(Serialize)]
struct ExportReport {
    configurations: usize,
    /// The configurations that the directory's `about.toml` excludes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unmanaged: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    omissions: Vec<Omission>,
}

/// The configurations to export.
struct ExportedConfigs {
    names: Vec<ResourceName>,
    /// The total size of their content.
    bytes: usize,
}

impl ExportArgs {
    pub(in crate::cli) async fn perform(self, ctx: &CommandContext) -> Result<String> {
        let destination = Destination::of(&self.path)?;
        let stream = match destination {
            Destination::StandardOutput | Destination::Stream => {
                Some(BinaryStream::open(&self.path, &destination)?)
            }
            Destination::Directory | Destination::File(_) => None,
        };
        let is_stream = stream.is_some();
        let mut omitted =
            ctx.staged_omissions("is not exported", |name| self.selects(ctx, name)).await?;
        let selection = self.select(ctx, &mut omitted).await?;
        let mut unmanaged = Vec::new();
        let count = if is_stream || has_extension(&self.path, "zip") {
            write_archive(ctx, &self.path, stream, &selection, &mut omitted).await
        } else {
            write_tree(ctx, &self.path, &selection.names, &mut omitted, &mut unmanaged).await
        };
        omissions::warn(&omitted);
        let path = name_of(&self.path);
        let count = count.with_context(|| format!("cannot export to {path}"))?;
        let skipped = match unmanaged.len() {
            0 => String::new(),
            count => format!(", and skipped {count} that about.toml lists as unmanaged"),
        };
        let summary =
            format!("exported {} to {path}{skipped}\n", pluralize(count, "configuration"));
        let report = ExportReport { configurations: count, unmanaged, omissions: omitted };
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
        let filter = self.text.as_ref().map(|text| format!("name={}&", encoded(text)));
        let filter = filter.unwrap_or_default();
        let path = format!("/quorate/v1/configs?export=true&{}{filter}", ctx.namespace_query());
        let mut names = Vec::new();
        let mut bytes = 0;
        let listed = ctx.all_rows::<ConfigSummary>(&path).await?;
        let hidden = listed.iter().filter(|row| !row.is_readable()).count();
        if hidden > 0 {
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
        Ok(ExportedConfigs { names, bytes })
    }

    /// Reports the rules that govern the exported configurations, but that the filters leave out.
    async fn unselected_rules(
        &self,
        ctx: &CommandContext,
        names: &[ResourceName],
    ) -> Result<Vec<Omission>> {
        let namespaces: BTreeSet<&str> = names.iter().map(|name| name.namespace.as_str()).collect();
        let mut rows = ctx.all_rows::<ConfigSummary>("/quorate/v1/configs?kind=rules&").await?;
        rows.retain(|row| {
            row.kind() == ConfigKind::Rules
                && namespaces.contains(row.name.namespace.as_str())
                && !self.selects(ctx, &ResourceName::from(&row.name))
        });
        let reason =
            "the filter excludes it, so a copy lacks these masking, validation or policy rules";
        Ok(rows.iter().map(|row| Omission::skipped(row.name.parts(), "exported", reason)).collect())
    }
}

/// Returns the content and metadata of a configuration, or `None` if it was deleted after listing.
fn exported(
    name: &ResourceName,
    live: &CurrentConfig,
    omitted: &mut Vec<Omission>,
) -> Option<(String, FileMetadata)> {
    let content = live.content()?;
    let endpoints = ServiceEndpoints::of(name.parts(), content.as_bytes());
    omitted.extend(endpoints.map(|it| it.omission(name.parts(), "are not exported")));
    Some((content.to_owned(), live.explicit_metadata(name)))
}

async fn write_tree(
    ctx: &CommandContext,
    root: &Path,
    names: &[ResourceName],
    omitted: &mut Vec<Omission>,
    unmanaged: &mut Vec<String>,
) -> Result<usize> {
    let metadata_path = MetadataFile::path_in(root)?;
    let original = MetadataFile::read(&metadata_path)?;
    let patterns = UnmanagedConfigs::above(root)?.and(&original);
    let mut metadata_file = original.clone();
    let mut with_secrets = Vec::new();
    let mut files = Vec::new();
    for name in names {
        if patterns.contains(name) {
            unmanaged.push(name.to_string());
            continue;
        }
        if !can_be_file(name) {
            print_error(&format!(
                "skipped {name}: import ignores files with such names; export to a .zip file instead"
            ));
            continue;
        }
        files.push(name.clone());
    }
    // Track the written files by inode, because two names can refer to one file, for example on a
    // case-insensitive file system.
    let mut written = BTreeMap::new();
    let file_id = |path: &Path| fs::metadata(path).map(|file| (file.dev(), file.ino()));
    let mut reader = ctx.read_current(&files);
    while let Some((name, live)) = reader.next().await? {
        let Some((content, metadata)) = exported(name, &live, omitted) else { continue };
        let directory = root.join(&name.namespace).join(&name.group);
        let path = directory.join(&name.name);
        if let Some(other) = file_id(&path).ok().and_then(|id| written.get(&id)) {
            bail!(
                "{other} and {name} map to the same file, through a link or because the file \
                 system ignores case; export to a .zip file instead"
            );
        }
        let id = fs::create_dir_all(&directory)
            .and_then(|()| fs::write(&path, &content))
            .and_then(|()| file_id(&path));
        written.insert(id.with_context(|| format!("cannot write {}", path.display()))?, name);
        if has_secret(ctx, name, content, &metadata).await {
            with_secrets.push(name.to_string());
        }
        metadata_file.set(name, metadata);
    }
    warn_about_secrets(&with_secrets, &metadata_path);
    // Rewriting the file drops its comments.
    if metadata_file != original {
        metadata_file.write(&metadata_path)?;
    }
    Ok(written.len())
}

/// Returns whether content has a secret, by the namespace's masking rules or else the built-in ones.
async fn has_secret(
    ctx: &CommandContext,
    name: &ResourceName,
    content: String,
    metadata: &FileMetadata,
) -> bool {
    // Rules name secret keys, but have no values.
    if ConfigKind::by_name(name.parts()) == ConfigKind::Rules {
        return false;
    }
    // The result is only a warning, so a failure to read the rules does not fail the export.
    let masking = ctx.masking(name).await.ok().flatten().unwrap_or_else(ConfigMasking::built_in);
    let content_type = metadata.content_type.as_deref().unwrap_or(content_type_for(&name.name));
    let content_type = ContentType::parse_or_text(content_type);
    masking
        .finds_literal_secret(&name.name, &ContentVersion { content: content.into(), content_type })
}

fn warn_about_secrets(names: &[String], metadata_path: &Path) {
    if names.is_empty() {
        return;
    }
    let mut named: Vec<_> = names.iter().take(MAX_NAMED_FILES).cloned().collect();
    if names.len() > MAX_NAMED_FILES {
        named.push(format!("and {} more", names.len() - MAX_NAMED_FILES));
    }
    print_error(&format!(
        "warning: wrote secrets to {}: {}. To keep them out of Git, move the secrets to one \
         configuration, list it in the [unmanaged] section of {}, and delete its file",
        pluralize(names.len(), "file"),
        named.join(", "),
        metadata_path.display()
    ));
}

async fn write_archive(
    ctx: &CommandContext,
    path: &Path,
    stream: Option<BinaryStream>,
    ExportedConfigs { names, bytes }: &ExportedConfigs,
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
    let mut reader = ctx.read_current(names);
    while let Some((name, live)) = reader.next().await? {
        let Some((content, metadata)) = exported(name, &live, omitted) else { continue };
        if metadata.r#use.is_some() || metadata.effect.is_some() || metadata.schema.is_some() {
            print_error(&format!(
                "{name}: a ZIP archive cannot store the use, effect and schema fields; export to a \
                 directory to keep them"
            ));
        }
        items.push(ArchiveItem {
            group: name.group.clone(),
            data_id: name.name.clone(),
            content: content.into(),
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
        None => fs::write(path, bytes)?,
    }
    Ok(count)
}

fn check_importable(path: &Path, archive: &[u8], count: usize) -> Result<()> {
    let size = archive.len() as u64;
    ensure!(size <= MAX_FILE_BYTES, "it has {size} bytes, but the limit is {MAX_FILE_BYTES} bytes");
    let input =
        Folder { path, encoding: None, namespace: None, group: None }.read_archive(archive)?;
    ensure!(input.configs.len() == count, "import would ignore {}", input.ignored.join(", "));
    Ok(())
}
