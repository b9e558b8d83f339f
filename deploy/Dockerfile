# Built by deploy/build-image.sh, which prepares stage/ as the build context. No base image is pulled.
FROM scratch

# The binary, its libraries and the name resolution settings. The image has no shell.
COPY image/ /
# A new named volume inherits its owner from this directory.
COPY --chown=65532:65532 data/ /data/

USER 65532:65532
ENV QUORATE_DATA_DIR=/data
VOLUME /data
EXPOSE 8848 9848 7848

HEALTHCHECK --interval=5s --timeout=3s --start-period=20s --retries=3 CMD ["/quorate", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/quorate"]
# Listen on all interfaces so that published ports work. An explicit http_listen takes precedence.
CMD ["serve", "--listen-all"]
