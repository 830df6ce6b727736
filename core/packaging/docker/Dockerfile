# The server image. `../build image` compiles the static binary and prepares the build context.
FROM scratch

LABEL org.opencontainers.image.title="Menagerie" \
      org.opencontainers.image.description="A coordination service that speaks the ZooKeeper protocol" \
      org.opencontainers.image.licenses="Apache-2.0"

# /conf, /data, /datalog, /logs, and the mount points of Confluent's image. They are also writable by group 0, for
# platforms that assign an arbitrary user id.
COPY --chown=1000:0 writable/ /
COPY root/ /

ENV ZOO_CONF_DIR=/conf MENAGERIE_HISTORY=""
USER 1000:1000
VOLUME ["/data", "/datalog"]
EXPOSE 2181 2888 3888 8080
HEALTHCHECK --interval=5s --timeout=10s --start-period=2m CMD ["menagerie", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["menagerie"]
CMD ["server", "--from-env"]
