/** The API and the events of a mesh that hosts join with tickets. */

import type { HostInfo, TicketInfo } from '../../../protocols/invitations/messages.ts'
import type { Duration } from '../../base/units.ts'

/** Options of `node.hosts.invite()`. */
export interface InviteOptions {
  /** The new host's role in access rules. Default `'member'`. */
  role?: string | undefined
  /** Lets any number of hosts join, such as containers without a disk. Default false. */
  reusable?: boolean | undefined
  /** How long the ticket works, in ms. Hosts that have joined stay. Default one hour. */
  expires?: Duration | undefined
  /** Where the new host can dial the issuer, as in `bootstrap`. Default: the addresses that the issuer announces. */
  addresses?: readonly string[] | undefined
}

/** A new ticket. */
export interface Invitation extends TicketInfo {
  /** The text for the `join` option. It is a secret, and cannot be shown again. */
  ticket: string
  /** The issuer's multiaddrs in the ticket. */
  addresses: readonly string[]
}

/**
 * Manages a mesh that was started with `createMesh`. On any node but the issuer, calls need the `admin` permission on
 * `hosts` (`ERR_FORBIDDEN`), and reject with `ERR_PEER_UNREACHABLE` while the issuer is down.
 */
export interface Hosts {
  /** Creates a ticket. */
  invite(options?: InviteOptions): Promise<Invitation>
  /** Lists the hosts. `all` adds removed hosts, and containers that are offline. */
  list(options?: { all?: boolean | undefined }): Promise<HostInfo[]>
  /**
   * Revokes the certificate of the host with this name or peer ID, and withdraws the tickets that it has created.
   * Resolves with the removed hosts, which include offline containers of that name. Rejects with `ERR_CONFIG` if the
   * name is unknown or ambiguous.
   */
  remove(host: string): Promise<HostInfo[]>
  /** Lists the tickets, each until a day after it expires. */
  tickets(): Promise<TicketInfo[]>
  /** Withdraws a ticket, given as its id or text. `removeHosts` also removes its hosts, and resolves with them. */
  withdraw(ticket: string, options?: { removeHosts?: boolean | undefined }): Promise<HostInfo[]>
}

/** `ticket` is a ticket's id, and `by` the peer ID of the node that gave the order. */
export type HostEvent =
  /** This node's role, at its start and after a change. `isNew` is true if it has just created or joined the mesh. */
  | { kind: 'mesh-role'; role: string; issuer: string; isNew: boolean }
  /** The issuer has created a ticket. */
  | { kind: 'ticket-created'; ticket: string; role: string; by: string }
  /** The issuer has given a host its first certificate. */
  | { kind: 'host-joined'; peer: string; name: string; role: string; ticket: string }
  /** The issuer has removed a host. */
  | { kind: 'host-removed'; peer: string; name: string; by: string }
  /** The issuer has refused `count` requests for a certificate. `peer` made one of them. */
  | { kind: 'host-refused'; peer: string; reason: string; count: number }
  /** This node could not get, renew or store a certificate. Emitted when the cause changes. */
  | { kind: 'certificate-unavailable'; code: string; message: string }
