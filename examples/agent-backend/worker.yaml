authority: roles.yaml
security.certificate: { cert: certificates/worker.crt, key: certificates/worker.key, ca: certificates/ca.crt }
agents: agents.ts
