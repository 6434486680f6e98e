/** The CLI's client for a running node's control socket. */

import { once } from 'node:events'
import { createConnection, type Socket } from 'node:net'
import { basename } from 'node:path'
import { toJson } from '../../../protocols/envelope/json/json.ts'
import { Kind, survey } from '../../../protocols/envelope/values/kinds.ts'
import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { incompatible, PROTOCOL_LEVEL, type Version } from '../../../protocols/level.ts'
import { abortable } from '../../base/deadline.ts'
import { LineReader } from './line-reader.ts'
import { checkEntry, checkOwner } from './ownership.ts'
import { controlPath, socketAddress } from './path.ts'
import { type ErrorShape, MAX_LINE, type Request, type Response, SOCKET_CLOSED } from './types.ts'

/** The socket is paused when a call has more unread items than this. */
const MAX_UNREAD_ITEMS = 64

interface Call {
  items: unknown[]
  end: { done: unknown } | { error: Error } | undefined
  wake: () => void
}

export class ControlClient implements AsyncDisposable {
  readonly #socket: Socket
  readonly #calls = new Map<number, Call>()
  #id = 0
  #levelCheck: Promise<void> | undefined

  constructor(socket: Socket) {
    this.#socket = socket
    const lines = new LineReader(MAX_LINE, (value) => this.#received(value as Response))
    socket.on('data', (chunk: Buffer) => {
      try {
        lines.push(chunk)
      } catch (error) {
        this.#fail(error as Error)
      }
    })
    socket.on('error', (cause) => this.#fail(closed(cause)))
    socket.once('close', () => this.#fail(closed()))
  }

  /** Rejects with the node's error, `ERR_INCOMPATIBLE`, `ERR_LINK_CLOSED` or `ERR_ABORTED`. */
  async call(name: string, params: unknown, signal?: AbortSignal): Promise<unknown> {
    return resultOf(this.stream(name, params, signal))
  }

  /** Yields the call's items and returns its result. Leaving the loop cancels the call. */
  async *stream(name: string, params: unknown, signal?: AbortSignal): AsyncGenerator<unknown, unknown> {
    this.#levelCheck ??= this.#checkLevel()
    await abortable(this.#levelCheck, signal, aborted)
    return yield* this.#exchange(name, params, signal)
  }

  /** A node of another level could misread the parameters of a call, so it gets none. */
  async #checkLevel(): Promise<void> {
    const version = (await resultOf(this.#exchange('version', null)).catch((error: MeshError) => {
      if (error.code !== 'ERR_UNSUPPORTED') throw error
      return { level: 0 }
    })) as Version
    if (version.level !== PROTOCOL_LEVEL) throw incompatible('The node', version, 'this command')
  }

  async *#exchange(name: string, params: unknown, signal?: AbortSignal): AsyncGenerator<unknown, unknown> {
    const id = ++this.#id
    const call: Call = { items: [], end: this.#socket.destroyed ? { error: closed() } : undefined, wake: () => {} }
    this.#calls.set(id, call)
    const abort = () => this.#end(call, { error: aborted() })
    signal?.addEventListener('abort', abort)
    if (signal?.aborted) abort()
    else this.#send({ id, call: name, params })
    try {
      for (;;) {
        while (call.items.length > 0) yield call.items.shift()
        this.#socket.resume()
        if (call.end === undefined) await new Promise<void>((resolve) => (call.wake = resolve))
        else if (call.items.length === 0) return result(call.end)
      }
    } finally {
      signal?.removeEventListener('abort', abort)
      this.#calls.delete(id)
      this.#socket.resume()
      if (call.end === undefined || signal?.aborted) this.#send({ id, cancel: true })
    }
  }

  async close(): Promise<void> {
    this.#socket.destroySoon()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #received(response: Response): void {
    const call = this.#calls.get(response.id)
    if ('error' in response) {
      const error = rebuilt(response.error)
      if (call === undefined) this.#refused(response.id, error)
      else this.#end(call, { error })
    } else if (call === undefined) {
      return
    } else if ('done' in response) {
      this.#end(call, { done: response.done })
    } else {
      call.items.push(response.item)
      if (call.items.length > MAX_UNREAD_ITEMS) this.#socket.pause()
      call.wake()
    }
  }

  /** Id -1 means that the node could not parse a request and is closing the connection. */
  #refused(id: number, error: Error): void {
    if (id === -1) this.#fail(error)
  }

  #end(call: Call, end: NonNullable<Call['end']>): void {
    call.end ??= end
    call.wake()
  }

  #send(request: Request): void {
    if (this.#socket.writable) this.#socket.write(`${JSON.stringify(wireForm(request))}\n`)
  }

  #fail(error: Error): void {
    for (const call of this.#calls.values()) this.#end(call, { error })
    this.#socket.destroy()
  }
}

/**
 * Returns undefined if no node runs on the folder. Throws `ERR_CONFIG` if the socket is inaccessible or belongs to
 * another user.
 */
export async function connectControl(dataDir: string): Promise<ControlClient | undefined> {
  const path = controlPath(dataDir)
  await checkOwner(path)
  await checkEntry(dataDir, basename(path))
  try {
    using address = socketAddress(path)
    const socket = createConnection(address.name)
    await once(socket, 'connect')
    return new ControlClient(socket)
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ECONNREFUSED') return undefined
    throw new MeshError('ERR_CONFIG', `the control socket ${path} cannot be opened (${code})`, { cause })
  }
}

async function resultOf(items: AsyncGenerator<unknown, unknown>): Promise<unknown> {
  for (;;) {
    const { done, value } = await items.next()
    if (done) return value
  }
}

function aborted(): MeshError {
  return new MeshError('ERR_ABORTED', 'The operation was aborted by its signal.')
}

function result(end: { done: unknown } | { error: Error }): unknown {
  if ('error' in end) throw end.error
  return end.done
}

/** Rebuilds the node's error, including its details. */
function rebuilt(shape: ErrorShape): Error {
  const error = new RemoteError(shape)
  const { details } = shape
  return details === undefined ? error : Object.defineProperty(error, 'details', { value: details })
}

function closed(cause?: unknown): MeshError {
  return new MeshError('ERR_LINK_CLOSED', 'the node closed the control socket', {
    cause,
    details: { reason: SOCKET_CLOSED }
  })
}

/** Parameters with bigints or bytes use tagged forms under another key, so that others need no second pass. */
function wireForm(request: Request): object {
  if ('cancel' in request || (survey(request.params) & (Kind.bigint | Kind.bytes)) === 0) return request
  return { id: request.id, call: request.call, taggedParams: toJson(request.params).value }
}
