/** The calls and replies that all paged groups have. */

import type { RemoteErrorShape } from '../errors.ts'

/** `caller` is the outside client for which a gateway acts. */
export interface AnyCall {
  readonly op: string
  readonly caller?: string | undefined
}

/** Any member answers this call. */
export interface PagesCall {
  readonly op: 'pages'
  readonly pages: readonly number[]
}

export type Reply =
  | { readonly value: unknown }
  | { readonly error: RemoteErrorShape; readonly leader?: string | undefined }

/** Validates one field of a call. */
export type Check = (value: unknown) => boolean

/** The protocol of one paged group. */
export interface CallProtocol<Call extends AnyCall> {
  readonly id: string
  /** What the group keeps, for error messages. */
  readonly subject: string
  /** The fields of each operation. */
  readonly fields: Readonly<Record<Call['op'], Readonly<Record<string, Check>>>>
  /** The operations that are sent to peers outside the control plane, whose replies must be small. */
  readonly outside: readonly Call['op'][]
}
