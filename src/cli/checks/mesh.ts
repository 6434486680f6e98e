/** `phoenix doctor` check of a host in a mesh with tickets. It never uses a ticket up. */

import { X509Certificate } from 'node:crypto'
import type { EnrolmentOptions } from '../../security/hosts/enrolment.ts'
import { certifiedName } from '../../system/tls/names.ts'
import { type Check, type Finding, failure, ok, warning } from './types.ts'

const NEW_TICKET = 'start it with a new ticket from phoenix invite'

export const mesh: Check = async (_config, _signal, enrolment) =>
  enrolment === undefined ? [] : [findingOf(enrolment)]

function findingOf({ mesh: { issuer, certificate, isRemoved }, ticket }: EnrolmentOptions): Finding {
  if (issuer === undefined) return ok('mesh', 'this node is the issuer, and admits only invited hosts')
  if (isRemoved) return failure('mesh', 'this host was removed from the mesh', NEW_TICKET)
  if (certificate === undefined) {
    const expiry = new Date(ticket!.expiresAt).toISOString()
    if (ticket!.expiresAt <= Date.now()) return failure('mesh', `the ticket expired at ${expiry}`, NEW_TICKET)
    return ok(
      'mesh',
      `the ticket is readable and expires at ${expiry}; only a join shows whether it is used or withdrawn`
    )
  }
  const own = new X509Certificate(certificate.cert)
  const [from, until] = [own.validFromDate.getTime(), own.validToDate.getTime()]
  const found = `joined with the role ${certifiedName(own)}; the certificate ends at ${own.validToDate.toISOString()}`
  if (until - Date.now() > (until - from) / 3) return ok('mesh', found)
  return warning('mesh', found, 'run the node where it can reach the issuer, which renews the certificate')
}
