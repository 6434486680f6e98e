authority: roles.yaml
security.certificate: { cert: certificates/web.crt, key: certificates/web.key, ca: certificates/ca.crt }
transports.http2.listen: 127.0.0.1:8080
transports.http2.tokens: { app: "${APP_TOKEN}", reviewer: "${REVIEWER_TOKEN}" }
