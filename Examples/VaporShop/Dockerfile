# SPDX-License-Identifier: Apache-2.0
# From the root of the repository: docker build -f Examples/VaporShop/Dockerfile -t vapor-shop .
# In a package that takes Holdfast from its git address, leave out --package-path.

FROM swift:6.3-bookworm AS build
RUN apt-get update -q && apt-get install -y -q --no-install-recommends libpq-dev
WORKDIR /build
COPY . .
RUN swift build --package-path Examples/VaporShop --scratch-path /scratch -c release --static-swift-stdlib --product VaporShop

FROM debian:bookworm-slim
RUN apt-get update -q && apt-get install -y -q --no-install-recommends ca-certificates libpq5 tzdata \
    && rm -rf /var/lib/apt/lists/*
COPY --from=build /scratch/release/VaporShop /usr/local/bin/VaporShop
USER nobody
EXPOSE 8080
ENTRYPOINT ["VaporShop"]
CMD ["serve", "--env", "production", "--hostname", "0.0.0.0", "--auto-migrate"]
