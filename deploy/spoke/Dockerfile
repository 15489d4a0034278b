# The spoke is a static binary, and needs no shell, C library or CA bundle.
#   make spoke && docker build -f deploy/spoke/Dockerfile -t registry.example.com/drover-spoke:TAG target/release
FROM scratch
COPY drover-spoke /usr/local/bin/drover-spoke
ENV PATH=/usr/local/bin
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/drover-spoke"]
