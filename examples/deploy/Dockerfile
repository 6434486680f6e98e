# Build this in a project that depends on phoenix-mesh and has a phoenix.yaml (`npx phoenix init`).
# The full image has git, which a dependency on a git URL needs.
FROM node:24 AS build
WORKDIR /app
COPY package.json package-lock.json *.tgz ./
RUN npm ci --omit=dev
COPY . .

FROM node:24-slim AS base
WORKDIR /app
COPY --from=build /app ./
RUN install -d -o 1000 -g 1000 -m 700 /data
ENV PATH=/app/node_modules/.bin:$PATH
ENV NODE_ENV=production
ENV PHOENIX_DATA=/data
ENV PHOENIX_LISTEN=/ip4/0.0.0.0/tcp/4001
ENV PHOENIX_OBSERVABILITY_LISTEN=127.0.0.1:9464
USER 1000:1000
VOLUME /data
EXPOSE 4001
HEALTHCHECK --start-period=5m CMD ["node", "-e", "fetch('http://127.0.0.1:9464/healthz').then((r) => process.exit(r.ok ? 0 : 1))"]
# No shell and no npx, so that SIGTERM reaches the node.
ENTRYPOINT ["phoenix"]
CMD ["start", "--json", "--drain-timeout", "300s"]

# No image starts without its credentials, so an open port never means an open mesh.
# Select this one with `--target certificate`.
FROM base AS certificate
ENV PHOENIX_SECURITY_CERTIFICATE_CERT=/run/secrets/role/tls.crt
ENV PHOENIX_SECURITY_CERTIFICATE_KEY=/run/secrets/role/tls.key
ENV PHOENIX_SECURITY_CERTIFICATE_CA=/run/secrets/role/ca.crt

# Select this one with `--target ticket`. A new host does not start while the variable is empty.
FROM base AS ticket
ENV PHOENIX_JOIN=

# The default.
FROM base AS swarm-key
ENV PHOENIX_PRIVATE_NETWORK=/run/secrets/phoenix/swarm.key
