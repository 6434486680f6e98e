/** The calls and replies that all paged groups have. */

import * as f from '../envelope/control/fields.ts'
import type { RemoteErrorShape } from '../errors.ts'
import { MAX_PAGES, MAX_TEXT_BYTES } from './constants.ts'

/** A name, peer ID, id or key. */
export const TEXT = f.text(MAX_TEXT_BYTES)

/** `caller` is the outside client for which a gateway acts. */
export interface AnyCall {
  readonly op: string
  readonly caller?: string | undefined
}

/** The calls that a table of operations describes. */
export type CallsOf<Operations> = {
  [Op in keyof Operations]: Readonly<{ op: Op } & f.MapShape<Operations[Op]>>
}[keyof Operations]

/** Any member answers this operation. */
export const PAGES = { pages: f.list(f.count, MAX_PAGES, 1) }

export type PagesCall = CallsOf<{ pages: typeof PAGES }>

/** The operations that concern the links of a protocol, and not its subject. */
export const LINK_CALLS = { ping: {}, pair: { ticket: f.count } }

export type LinkCall = CallsOf<typeof LINK_CALLS>

/** `crowded` says that the caller's own large calls and replies have taken the room. */
export type Answer =
  | { readonly value: unknown }
  | { readonly error: RemoteErrorShape; readonly leader?: string | undefined; readonly crowded?: boolean | undefined }

/** `moved` announces the answer on the bulk link that is paired by this ticket. */
export type Reply = Answer | { readonly moved: number }

/** The protocol of one paged group. */
export interface CallProtocol<Call extends AnyCall> {
  readonly id: string
  /** What the group keeps, for error messages. */
  readonly subject: string
  /** The fields of each operation. */
  readonly fields: Readonly<Record<Call['op'], f.Table>>
  /** The operations that are sent to peers outside the control plane, whose replies must be small. */
  readonly outside: readonly Call['op'][]
}
