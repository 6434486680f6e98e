import { X509Certificate } from 'node:crypto'
import { readPem } from '../../system/pem.ts'
import { type Check, failure, ok, reasonOf, warning } from './types.ts'

/** `phoenix doctor` check of `security.certificate`. A temporary node loads the files as `phoenix start` would. */
export const certificate: Check = async ({ security: { certificate, clockSkew } }) => {
  if (certificate === undefined) return []
  const { createNode } = await import('../../node/create.ts')
  const { certifiedName } = await import('../../system/tls/names.ts')
  try {
    await using _ = await createNode({ logger: false, listen: [], security: { certificate, clockSkew } })
    const own = new X509Certificate(await readPem(certificate.cert, 'security.certificate.cert'))
    const found = `role ${certifiedName(own)}, valid until ${own.validToDate.toISOString()}`
    const [from, until] = [own.validFromDate.getTime(), own.validToDate.getTime()]
    const findings = [
      until - Date.now() < (until - from) / 3 ? warning('certificate', found, 'renew it') : ok('certificate', found)
    ]
    if (certificate.ca === undefined)
      findings.push(warning('certificate', 'no peer is checked or has a role here', 'set security.certificate.ca'))
    return findings
  } catch (error) {
    return [failure('certificate', reasonOf(error), 'correct security.certificate')]
  }
}
