/** Finds tickets in text that is about to be shown. */

import { TICKET_PREFIX } from '../../protocols/invitations/constants.ts'

const TICKETS = new RegExp(`${TICKET_PREFIX}\\d+_[\\w-]*`, 'g')

export function withoutTickets(text: string): string {
  return text.replace(TICKETS, '(ticket)')
}

export function hasTicket(text: string): boolean {
  return text.search(TICKETS) >= 0
}
