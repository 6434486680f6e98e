import { MeshError } from '../../protocols/errors.ts'
import { SOCKET_CLOSED } from '../system/control/types.ts'

/** A connection to the control operations of a node. See `src/cli/operations/dashboard-operations.ts`. */
export interface Connection extends AsyncDisposable {
  call(name: string, params: unknown, signal: AbortSignal): Promise<unknown>
  stream(name: string, params: unknown, signal: AbortSignal): AsyncIterable<unknown>
}

/** Reconnecting client of a node. A call fails if the node stops, and the next call connects again. */
export class Backend implements Connection {
  readonly #connect: () => Promise<Connection>
  #connection: Promise<Connection> | undefined

  constructor(connect: () => Promise<Connection>) {
    this.#connect = connect
  }

  /** Rejects if there is no node to connect to. */
  open(): Promise<Connection> {
    this.#connection ??= this.#connect().catch((error: unknown) => {
      this.#connection = undefined
      throw error
    })
    return this.#connection
  }

  async call(name: string, params: unknown, signal: AbortSignal): Promise<unknown> {
    const connection = this.open()
    try {
      return await (await connection).call(name, params, signal)
    } catch (error) {
      this.#forgetIfClosed(connection, error)
      throw error
    }
  }

  async *stream(name: string, params: unknown, signal: AbortSignal): AsyncGenerator<unknown> {
    const connection = this.open()
    try {
      yield* (await connection).stream(name, params, signal)
    } catch (error) {
      this.#forgetIfClosed(connection, error)
      throw error
    }
  }

  #forgetIfClosed(connection: Promise<Connection>, error: unknown): void {
    const isClosed = error instanceof MeshError && error.details?.reason === SOCKET_CLOSED
    if (isClosed && this.#connection === connection) this.#connection = undefined
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const connection = await this.#connection?.catch(() => undefined)
    await connection?.[Symbol.asyncDispose]()
  }
}
