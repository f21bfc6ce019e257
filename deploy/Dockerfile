# docker build -f deploy/Dockerfile -t hapax .
# Both stages use the same Debian release because the binary links libc and the MariaDB client.
FROM rust:1.95-slim-trixie AS build
RUN apt-get update \
    && apt-get install -y --no-install-recommends libmariadb-dev make perl pkg-config \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /hapax
COPY . .
RUN cargo build --locked --release --features mysql --bin hapax

FROM debian:trixie-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates libmariadb3 \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o 10001 -g 10001 -m 750 /var/lib/hapax
COPY --from=build /hapax/target/release/hapax /usr/bin/hapax
# A numeric id lets Kubernetes verify runAsNonRoot.
USER 10001:10001
WORKDIR /var/lib/hapax
VOLUME /var/lib/hapax
ENTRYPOINT ["hapax", "--config", "/etc/hapax/hapax.toml"]
CMD ["run"]
