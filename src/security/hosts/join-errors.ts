/** Explains why a host got no certificate. */

import { isPrivate } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { MeshError } from '../../../protocols/errors.ts'
import type { JoinRefusal, Ticket } from '../../../protocols/invitations/messages.ts'

const NEW_TICKET = 'Get a new ticket with `phoenix invite`'

const REFUSALS: Readonly<Record<JoinRefusal, string>> = {
  wrong: `The ticket is wrong: the issuer does not know it. ${NEW_TICKET}.`,
  used: `The ticket was already used. ${NEW_TICKET}, and add --reusable for hosts without a data folder.`,
  expired: `The ticket has expired. ${NEW_TICKET}.`,
  withdrawn: `The ticket was withdrawn, by an admin or by a restore of the issuer. ${NEW_TICKET}.`,
  full: `The ticket has reached its limit of hosts. ${NEW_TICKET}, and look for a container that keeps restarting.`,
  removed: `This host was removed from the mesh. ${NEW_TICKET} to join again.`,
  unknown: `The issuer has no record of this host. ${NEW_TICKET} to join again.`
}

/** The issuer forgets a ticket a day after it has expired, and then takes it for a wrong one. */
export function refusalError(given: JoinRefusal, ticket: Ticket | undefined, now: number): MeshError {
  const reason = given === 'wrong' && ticket !== undefined && ticket.expiresAt <= now ? 'expired' : given
  return new MeshError('ERR_UNTRUSTED', REFUSALS[reason], { details: { key: 'join', reason } })
}

export function unreachableError(addresses: readonly string[], cause: MeshError, isNew: boolean): MeshError {
  const reason = cause.details?.['reason'] ?? cause.message
  const sentences = [`The mesh's issuer cannot be reached at ${addresses.join(', ')}: ${reason}.`]
  if (isNew) sentences.push('Check that it runs, and that its port is open.')
  if (isNew && addresses.every((address) => isPrivate(multiaddr(address))))
    sentences.push(
      'The ticket has only private addresses. For another network, run `phoenix invite --address HOST:PORT`.'
    )
  if (isNew && addresses.some((address) => /\/wss?\b/.test(address))) sentences.push('Behind a proxy, set HTTPS_PROXY.')
  return new MeshError('ERR_PEER_UNREACHABLE', sentences.join(' '), { cause, details: { ...cause.details } })
}
