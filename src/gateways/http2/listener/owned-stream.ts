/** Passes a Node.js HTTP/2 stream's events to an owner object, bypassing the Readable queue for speed. */

import { constants, type Http2Session, type Http2Stream } from 'node:http2'

export interface StreamOwner {
  /** Takes a body chunk. Returning false pauses the stream until `resume`. */
  received(chunk: Uint8Array): boolean
  /** The whole body has arrived. */
  complete(): void
  closed(): void
}

/** Flow-control windows in bytes. They match the credit windows of reply streams and links. */
export const STREAM_WINDOW = 2 ** 20
export const SESSION_WINDOW = 2 ** 22

/** The windows while a large body is buffered whole. They exceed those of TCP, so a long round trip costs no more. */
const WIDE_STREAM_WINDOW = 2 ** 23
export const WIDE_SESSION_WINDOW = 2 ** 24
export const WIDEN_AFTER_BYTES = 2 ** 16

const OWNER = Symbol('owner')
const NOTHING = new Uint8Array(0)
type Owned = Http2Stream & { [OWNER]?: StreamOwner | undefined }

/**
 * Node.js retains closed streams until a full garbage collection. So that they retain nothing else, listeners are
 * shared functions and the owner is cleared on close.
 */
export function own(stream: Http2Stream, owner: StreamOwner): void {
  ;(stream as Owned)[OWNER] = owner
  stream.on('error', ignore).on('close', close)
}

/**
 * Delivers the body to the owner by overriding `push`. This avoids two costs of about 20% each. A stream that has seen
 * its end creates an unused error, with a stack trace, on the last response write. The Readable queue also schedules a
 * task per frame.
 */
export function receive(stream: Http2Stream): void {
  // An empty body may have ended while the owner was waiting, for example to verify a token.
  if (stream.readableEnded) {
    end.call(stream)
    return
  }
  stream.on('end', end)
  // Data that was buffered before this call.
  const early: Uint8Array | null = stream.readableLength > 0 ? stream.read() : null
  stream.push = push
  if (early === null || push.call(stream, early)) stream.read(0)
}

/** Sets the windows of all streams, because Node.js cannot set that of one. Returns whether they are now wide. */
export function setWindows(session: Http2Session, isWide: boolean): boolean {
  if (session.destroyed || (isWide && session.pendingSettingsAck)) return false
  if (isWide) session.setLocalWindowSize(WIDE_SESSION_WINDOW)
  session.settings({ initialWindowSize: isWide ? WIDE_STREAM_WINDOW : STREAM_WINDOW })
  return isWide
}

export function resume(stream: Http2Stream): void {
  if (stream.destroyed) return
  // An empty push clears the stream's `reading` flag, so that `read` asks for more.
  Object.getPrototypeOf(stream).push.call(stream, NOTHING)
  stream.read(0)
}

/** Resets a stream. `close()` alone would end it first, and the peer would take a part of the body for the whole. */
export function reset(stream: Http2Stream, code: number): void {
  stream.end = () => stream
  stream.close(code)
}

function push(this: Owned, chunk: Uint8Array | null): boolean {
  if (chunk !== null) return this[OWNER]?.received(chunk) ?? true
  if (this.closed) return Object.getPrototypeOf(this).push.call(this, null)
  this[OWNER]?.complete()
  return true
}

/** Node.js also emits 'end' for a reset stream, and does not set `aborted` once the writable side has ended. */
function end(this: Owned): void {
  if (!this.aborted && this.rstCode === constants.NGHTTP2_NO_ERROR) this[OWNER]?.complete()
}

function close(this: Owned): void {
  const owner = this[OWNER]
  this[OWNER] = undefined
  owner?.closed()
}

function ignore(): void {}
