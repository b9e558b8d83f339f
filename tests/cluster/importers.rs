//! Import of files, directories and archives.
