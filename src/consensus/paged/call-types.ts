/** What the two sides of a `CallChannel` share. */

import type { AnyCall, CallProtocol } from '../../../protocols/paged-groups/messages.ts'
import type { Clock } from '../../base/ports.ts'
import type { Links } from '../../links/types.ts'

/** Room for everything in a call or reply other than its largest values. */
export const SLACK_BYTES = 4 * 2 ** 20

/** Answers a call. `body` belongs to the callee. `isWanted` turns false once the caller's link has closed. */
export type ServeCall<Call> = (peer: string, call: Call, body: Uint8Array, isWanted: () => boolean) => Promise<unknown>

export interface CallChannelComponents<Call extends AnyCall> {
  readonly protocol: CallProtocol<Call>
  readonly self: string
  readonly clock: Clock
  readonly links: Pick<Links, 'register' | 'to'>
  readonly limits: { readonly messageBytes: number; readonly readTimeout: number }
  readonly serve: ServeCall<Call>
  /** Whether calls wait for a slow transfer between this node and others that advances. Throws `ERR_NOT_LEADER`. */
  isAdvancing?(): boolean
  /** Set if the callees are not members of the control plane, so their replies must not exceed a call's size. */
  readonly boundsReplies?: boolean
}
