/** The hashes from which ticket ids and serial numbers are made. */

import { createHash } from 'node:crypto'
import { decodeTicket } from '../../../protocols/invitations/codec.ts'
import { TICKET_PREFIX } from '../../../protocols/invitations/constants.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { ticketIdOf } from './core/ledger.ts'

export function digestOf(value: string | Uint8Array): string {
  return createHash('sha256').update(value).digest('hex')
}

/** Takes a ticket's id or its text. Throws `ERR_CONFIG`. */
export function idOfTicket(given: string): string {
  if (given.includes(TICKET_PREFIX)) return ticketIdOf(digestOf(decodeTicket(given).secret))
  if (/^[\da-f]{12}$/.test(given)) return given
  throw invalidOption('ticket', 'a ticket, or its id from `phoenix tickets`')
}
