authority: roles.yaml
security.certificate: { cert: certificates/voter.crt, key: certificates/voter.key, ca: certificates/ca.crt }
controlPlane: { expect: 3 }
