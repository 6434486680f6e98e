import { X509Certificate } from 'node:crypto'
import type { RevocationListStatus } from '../../security/roles/types.ts'
import { readPem } from '../../system/pem.ts'
import { revocationFindings } from './revocation.ts'
import { askRunningNode } from './running-node.ts'
import { type Check, failure, ok, reasonOf, warning } from './types.ts'

/** `phoenix doctor` check of `security.certificate`. A temporary node loads the files as `phoenix start` would. */
export const certificate: Check = async ({ dataDir, security: { certificate, clockSkew } }) => {
  const running = await askRunningNode<RevocationListStatus | null>(dataDir, 'revocationLists')
  const lists = running ? revocationFindings(running, true) : []
  if (certificate === undefined) return lists
  const { createNode } = await import('../../node/create.ts')
  const { certifiedName } = await import('../../system/tls/names.ts')
  try {
    await using node = await createNode({ logger: false, listen: [], security: { certificate, clockSkew } })
    const own = new X509Certificate(await readPem(certificate.cert, 'security.certificate.cert'))
    const found = `role ${certifiedName(own)}, valid until ${own.validToDate.toISOString()}`
    const [from, until] = [own.validFromDate.getTime(), own.validToDate.getTime()]
    const findings = [
      until - Date.now() < (until - from) / 3 ? warning('certificate', found, 'renew it') : ok('certificate', found)
    ]
    if (certificate.ca === undefined)
      findings.push(warning('certificate', 'no peer is checked or has a role here', 'set security.certificate.ca'))
    const inFiles = running ? undefined : node.authority.revocationLists()
    return [...findings, ...(inFiles ? revocationFindings(inFiles, false) : lists)]
  } catch (error) {
    return [failure('certificate', reasonOf(error), 'correct security.certificate'), ...lists]
  }
}
