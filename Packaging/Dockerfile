# SPDX-License-Identifier: Apache-2.0
# A small image with `holdfast` and its server, from the top folder: docker build -f Packaging/Dockerfile -t holdfast .
FROM swift:6.3-bookworm AS build
RUN apt-get update -q && apt-get install -y -q --no-install-recommends make
WORKDIR /holdfast
COPY . .
ARG SOURCE_DATE_EPOCH
RUN --mount=type=cache,target=/holdfast/.build make package OUTPUT=/package

FROM debian:bookworm-slim
# The package names the libraries that the programs need; `rediss://` needs certificates.
# The user comes before that of the package, so that its id, which owns the files in volumes, is always the same.
RUN --mount=from=build,source=/package,target=/package \
    useradd --system --create-home --home-dir /var/lib/holdfast holdfast \
    && apt-get update -q \
    && apt-get install -y -q --no-install-recommends ca-certificates /package/holdfast_*.deb \
    && rm -rf /var/lib/apt/lists/*
USER holdfast
ENTRYPOINT ["holdfast"]
