/**
 * The control protocol between the CLI and a node: newline-delimited JSON over a Unix socket.
 *
 * - `{ id, call, params }` is answered by any number of `{ id, item }`, then `{ id, done }` or `{ id, error }`.
 * - `{ id, cancel: true }` cancels one call. Closing the connection cancels all of them.
 * - The call `version` returns the node's protocol level and release. A client makes it before any other.
 */
export type Request = { id: number; call: string; params: unknown } | { id: number; cancel: true }

export type Response = { id: number } & ({ item: unknown } | { done: unknown } | { error: ErrorShape })

/** `MeshError.toJSON()`: class, code and message, never a stack. */
export interface ErrorShape {
  name: string
  code: string
  message: string
  retryable: boolean
  details?: Record<string, unknown>
}

/**
 * Handles one call, returning a JSON value or a stream of them. `params` is unvalidated. `signal` aborts when the
 * caller cancels or disconnects.
 */
export type Operation = (params: unknown, signal: AbortSignal) => unknown | Promise<unknown> | AsyncIterable<unknown>

export type Operations = Readonly<Record<string, Operation>>

/** A value of `details.reason`. It tells the socket's own error from an operation's error with the same code. */
export const SOCKET_CLOSED = 'control-socket-closed'

/** Line limit in bytes, enough for a 16 MiB message after JSON escaping. */
export const MAX_LINE = 64 * 2 ** 20
/** Maximum calls in flight per connection. */
export const MAX_CALLS = 256
