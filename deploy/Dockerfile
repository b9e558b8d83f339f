# Build from the root of the repository: docker build --file deploy/Dockerfile --tag quorate:local .

# Compose 1.29 passes an unset argument as an empty string, so the defaults are given at each use.

# Any image with Rust, a C compiler, make and Bash.
ARG BUILDER_IMAGE

FROM ${BUILDER_IMAGE:-rust:1.95-bookworm} AS build
# The Cargo profile: dev (unoptimized, for a trial), release, or dist (with LTO).
ARG QUORATE_PROFILE
# The number of compiler processes, as in `cargo build -j`. The default is one for each CPU core.
ARG CARGO_BUILD_JOBS
WORKDIR /src
COPY . .
RUN CARGO_BUILD_JOBS=${CARGO_BUILD_JOBS:-default} QUORATE_PROFILE=${QUORATE_PROFILE:-release} \
    QUORATE_STAGE_ONLY=1 deploy/build-image.sh && \
    mv deploy/stage/* / && rm -rf target

# On a host, deploy/build-image.sh builds only this stage, with image/ and data/ as the context.
FROM scratch

# The binary, its libraries, their licenses and the name resolution settings. The image has no shell.
COPY --from=build image/ /
# A new named volume inherits its owner from this directory.
COPY --from=build --chown=65532:65532 data/ /data/

USER 65532:65532
ENV QUORATE_DATA_DIR=/data
VOLUME /data
EXPOSE 8848 9848 7848

HEALTHCHECK --interval=5s --timeout=3s --start-period=20s --retries=3 CMD ["/quorate", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/quorate"]
# Listen on all interfaces so that published ports work. An explicit http_listen takes precedence.
CMD ["serve", "--listen-all"]
