/** Helpers for testing full mailboxes and subscriptions. */

/** A mailbox or subscription that a handful of messages fill. */
export const SMALL = { maxQueue: { messages: 10 }, highWatermark: 8, lowWatermark: 2 } as const

export interface BlockedHandler {
  /** Releases the blocked calls and stops blocking. */
  open(): void
  /** The completed messages, in order. */
  readonly handled: number[]
  readonly receive: (message: { data: number }) => Promise<void>
}

/** A handler that blocks until it is released. */
export function blockedHandler(): BlockedHandler {
  const { promise, resolve } = Promise.withResolvers<void>()
  const handled: number[] = []
  const receive = async ({ data }: { data: number }): Promise<void> => {
    await promise
    handled.push(data)
  }
  return { open: resolve, handled, receive }
}
