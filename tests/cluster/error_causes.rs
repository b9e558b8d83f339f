//! Server errors and warnings name their real cause.
