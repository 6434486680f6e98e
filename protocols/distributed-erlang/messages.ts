/** Types of Erlang handshake messages and signals. */

import type { Pid, Reference } from '../envelope/erlang-term/terms.ts'

/** A node's identity in the handshake. */
export interface Identity {
  /** `name@host` */
  readonly node: string
  readonly flags: bigint
  /** Distinguishes incarnations of one node name. */
  readonly creation: number
}

/** One message of the handshake. */
export type HandshakeMessage =
  | ({ readonly kind: 'name' } & Identity)
  | { readonly kind: 'status'; readonly status: string }
  | ({ readonly kind: 'challenge'; readonly challenge: number } & Identity)
  | { readonly kind: 'reply'; readonly challenge: number; readonly digest: Uint8Array }
  | { readonly kind: 'acknowledgement'; readonly digest: Uint8Array }

/** A signal's target: a pid, a registered name or an alias. */
export type Addressee = Pid | string | Reference

/** A signal between processes on different nodes. */
export type Signal =
  /** The message follows. */
  | { readonly kind: 'send'; readonly from: Pid | undefined; readonly to: Addressee }
  | { readonly kind: 'link'; readonly from: Pid; readonly to: Pid }
  | { readonly kind: 'unlink' | 'unlinked'; readonly id: number | bigint; readonly from: Pid; readonly to: Pid }
  | { readonly kind: 'exit'; readonly from: Pid; readonly to: Pid }
  | {
      readonly kind: 'monitor' | 'demonitor'
      readonly from: Pid
      readonly to: Pid | string
      readonly reference: Reference
    }
  /** The monitored process has exited or never existed. */
  | { readonly kind: 'down'; readonly reference: Reference; readonly reason: unknown }
  /** A signal that this node ignores. */
  | { readonly kind: 'other' }

/** A port mapper entry. */
export interface Registration {
  readonly name: string
  readonly port: number
}
