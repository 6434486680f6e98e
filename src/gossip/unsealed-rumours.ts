import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Unsealer } from '../security/sealed/unsealer.ts'
import type { Rumour } from './types.ts'

/**
 * Verifies and decrypts rumours for a listener, skipping those that this node may not read. Rumours belong to nodes, so
 * they use the keys of an agent named after the peer ID. If the origin does not supply its keys, the loop fails with
 * `ERR_GAP`, and the next loop continues after that rumour.
 */
export class UnsealedRumours implements AsyncIterableIterator<Rumour> {
  readonly #rumours: AsyncIterableIterator<Rumour>
  readonly #unsealing: Unsealer
  readonly #reader: string

  constructor(rumours: AsyncIterableIterator<Rumour>, unsealing: Unsealer, reader: string) {
    this.#rumours = rumours
    this.#unsealing = unsealing
    this.#reader = reader
  }

  async next(): Promise<IteratorResult<Rumour>> {
    for (;;) {
      const result = await this.#rumours.next()
      if (result.done === true) return result
      const { message, origin } = result.value
      if (!this.#unsealing.concerns(message)) return result
      const author = { peer: origin, agent: origin }
      const refusal = await this.#unsealing.openWithinBudget(message as WireMessage, this.#reader, author)
      if (refusal === undefined) return result
      if (refusal.code === 'ERR_PEER_UNREACHABLE') throw missingKeys(origin, refusal)
    }
  }

  return(): Promise<IteratorResult<Rumour>> {
    return this.#rumours.return!()
  }

  [Symbol.asyncIterator](): this {
    return this
  }
}

function missingKeys(origin: string, cause: MeshError): MeshError {
  const message = `A rumour cannot be read, because ${origin} did not supply its keys. Loop over the same listener to continue.`
  return new MeshError('ERR_GAP', message, { cause, details: { origin } })
}
