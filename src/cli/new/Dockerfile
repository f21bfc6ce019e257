# cargo build --release && docker build -t NAME .
# The base image's glibc must be at least as new as the build machine's.
FROM debian:stable-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
WORKDIR /srv
COPY target/release/NAME /usr/local/bin/
COPY hapax.toml .
ENTRYPOINT ["NAME"]
CMD ["run"]
