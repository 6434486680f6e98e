import type { Socket } from 'node:net'
import { checkData } from '../../../protocols/envelope/decoded-size/check.ts'
import { lower } from '../../../protocols/envelope/values/tags.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import { PROTOCOL_LEVEL, RELEASE } from '../../../protocols/level.ts'
import { type DecodeBudget, DecodeReservation } from '../../base/decode-budget.ts'
import { LineReader } from './line-reader.ts'
import { type ErrorShape, MAX_CALLS, MAX_LINE, type Operations, type Request, type Response } from './types.ts'

/** The client writes the id first, so a request can be refused without being parsed. */
const LEADING_ID = /^\{"id":(\d{1,15}),/

const VERSION: Operations = { version: () => ({ level: PROTOCOL_LEVEL, release: RELEASE }) }

/** Serves calls on one control socket connection. Closing it cancels all calls in flight. */
export class ControlConnection {
  readonly #socket: Socket
  readonly #operations: () => Promise<Operations>
  readonly #calls = new Map<number, AbortController>()
  readonly #budget: DecodeBudget
  /** The share of the latest line, until a call takes it over. */
  #reservation: DecodeReservation | undefined

  constructor(socket: Socket, operations: () => Promise<Operations>, budget: DecodeBudget) {
    this.#budget = budget
    this.#socket = socket
    this.#operations = operations
  }

  start(): void {
    const lines = new LineReader(
      MAX_LINE,
      (value) => this.#received(value),
      (line) => this.#admit(line)
    )
    this.#socket.on('data', (chunk: Buffer) => {
      try {
        lines.push(chunk)
      } catch (error) {
        this.#refuse(error)
      } finally {
        this.#reservation?.release()
      }
    })
    this.#socket.on('error', () => this.#socket.destroy())
    this.#socket.once('close', () => {
      for (const call of this.#calls.values()) call.abort(new MeshError('ERR_ABORTED', 'The caller disconnected'))
    })
  }

  /** Applies `limits.decodedBytes`. A refusal fails only that call, provided that its id can be read. */
  #admit(line: Buffer): boolean {
    this.#reservation?.release()
    this.#reservation = new DecodeReservation(this.#budget)
    try {
      checkData(line, 'json', this.#reservation)
      return true
    } catch (error) {
      const id = LEADING_ID.exec(line.toString('latin1', 0, 32))?.[1]
      if (id === undefined) throw error
      this.#write({ id: Number(id), error: shapeOf(error) })
      return false
    }
  }

  /** An invalid request closes the connection, because later lines cannot be trusted either. */
  #refuse(error: unknown): void {
    this.#write({ id: -1, error: shapeOf(error) })
    this.#socket.destroySoon()
    this.#socket.removeAllListeners('data')
  }

  #received(value: unknown): void {
    const request = requestOf(value)
    const { id } = request
    if ('cancel' in request) {
      this.#calls.get(id)?.abort(new MeshError('ERR_ABORTED', 'the caller cancelled'))
      return
    }
    if (this.#calls.has(id)) throw new MeshError('ERR_PROTOCOL', `Call id ${id} is already in use`)
    if (this.#calls.size >= MAX_CALLS) {
      this.#write({
        id,
        error: shapeOf(new MeshError('ERR_LIMIT', `The connection already has ${MAX_CALLS} calls in flight`))
      })
      return
    }
    const controller = new AbortController()
    this.#calls.set(id, controller)
    const reservation = this.#reservation
    this.#reservation = undefined
    void this.#answer(id, request.call, request.params, controller.signal).finally(() => {
      this.#calls.delete(id)
      reservation?.release()
    })
  }

  async #answer(id: number, name: string, params: unknown, signal: AbortSignal): Promise<void> {
    try {
      // The version is known before the operations have loaded.
      const operations = name === 'version' ? VERSION : await this.#operations()
      const operation = Object.hasOwn(operations, name) ? operations[name] : undefined
      if (operation === undefined) throw new MeshError('ERR_UNSUPPORTED', `this node has no operation ${name}`)
      const result = await operation(params, signal)
      if (!isStream(result)) {
        this.#write({ id, done: result ?? null })
        return
      }
      for await (const item of result) {
        if (signal.aborted) break
        if (!this.#write({ id, item })) await this.#drained(signal)
      }
      this.#write({ id, done: null })
    } catch (error) {
      this.#write({ id, error: shapeOf(error) })
    }
  }

  #write(response: Response): boolean {
    return this.#socket.writable ? this.#socket.write(`${JSON.stringify(response)}\n`) : true
  }

  #drained(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const go = () => {
        this.#socket.off('drain', go).off('close', go)
        signal.removeEventListener('abort', go)
        resolve()
      }
      this.#socket.once('drain', go).once('close', go)
      signal.addEventListener('abort', go)
    })
  }
}

function requestOf(value: unknown): Request {
  if (typeof value === 'object' && value !== null) {
    const { id, call, taggedParams, params = lower(taggedParams), cancel } = value as Record<string, unknown>
    if (Number.isSafeInteger(id)) {
      if (cancel === true) return { id: id as number, cancel }
      if (typeof call === 'string') return { id: id as number, call, params }
    }
  }
  throw new MeshError('ERR_PROTOCOL', 'A control request needs an integer "id" and either "call" or "cancel"')
}

function isStream(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value
}

function shapeOf(error: unknown): ErrorShape {
  return error instanceof MeshError ? error.toJSON() : toRemoteShape(error)
}
