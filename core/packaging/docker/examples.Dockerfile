# The examples that compose.yaml runs. `../build examples` compiles them and prepares the build context.
FROM scratch
COPY root/ /
USER 1000:1000
CMD ["master_worker", "--help"]
