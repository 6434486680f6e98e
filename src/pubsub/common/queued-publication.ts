import type { Head } from '../../../protocols/envelope/header/head.ts'

/** An encoded publication in a subscription's queue. */
export interface QueuedPublication {
  /** The publisher's peer ID. */
  publisher: string
  topic: string
  /** The whole message, or what follows `head`. */
  bytes: Uint8Array
  head?: Head | undefined
  /** True if no other subscription has `bytes`, and false if one does. */
  owned?: boolean | undefined
}
