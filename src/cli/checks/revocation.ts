/** `phoenix doctor` findings about revocation lists. */

import { plural } from '../../base/plural.ts'
import type { RevocationListStatus } from '../../security/roles/types.ts'
import { type Finding, failure, ok, warning } from './types.ts'

const CHECK = 'revocation'
const MAX_NAMES = 10

/** Without a running node, the status covers only the files. */
export function revocationFindings(status: RevocationListStatus, isRunning: boolean): Finding[] {
  const { lists, problems, unable, differing, isRevoked } = status
  const scope = isRunning ? '' : ' (from the files; no running node has reported its lists)'
  const findings = lists.map(({ authority, issued, entries }) => {
    const list = `the list of ${authority} from ${new Date(issued).toISOString()}`
    return ok(CHECK, `${list} revokes ${plural(entries, 'certificate')}${scope}`)
  })
  const warn = (found: string, remedy: string): void => void findings.push(warning(CHECK, found, remedy))
  if (lists.length === 0) findings.push(ok(CHECK, `no list is in force${scope}`))
  if (isRevoked)
    findings.push(failure(CHECK, "this node's certificate is revoked", 'give it a new certificate or ticket'))
  for (const problem of problems) warn(problem, "replace it with the authority's current list")
  if (unable.length > 0) {
    const remedy =
      'upgrade them and set security.certificate.ca, or name each new list in their security.certificate.crl'
    warn(`these peers take no lists from the mesh: ${namesOf(unable)}`, remedy)
  }
  if (differing.length > 0)
    warn(`these peers hold other lists: ${namesOf(differing)}`, 'if this lasts, check that they have the same ca')
  return findings
}

function namesOf(names: readonly string[]): string {
  const shown = names.toSorted().slice(0, MAX_NAMES).join(', ')
  return names.length > MAX_NAMES ? `${shown} and ${names.length - MAX_NAMES} more` : shown
}
