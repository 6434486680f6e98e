import { encodeData } from '../../../../protocols/envelope/data.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { hashText } from '../../../base/core/hash.ts'
import { sortedCopy } from '../ids/canonical-data.ts'
import { digestOf, isSameContent } from '../ids/digest.ts'
import type { SentIds, SentIdsComponents } from '../ids/sent-ids.ts'
import type { SentRecord } from '../ids/sent-record.ts'

type ActionRecord = Pick<SentRecord, 'name' | 'content' | 'owner'>

/**
 * Idempotency keys for actions other than sends, such as a publication posted over HTTP. They share the storage and
 * retention of sent ids. An id is recorded after its action, so a crash in between repeats the action and loses
 * nothing.
 */
export class IdempotentActions {
  readonly #ids: SentIds
  readonly #components: Pick<SentIdsComponents, 'store' | 'clock'>
  readonly #inFlight = new Map<string, Promise<unknown>>()

  constructor(ids: SentIds, components: Pick<SentIdsComponents, 'store' | 'clock'>) {
    this.#ids = ids
    this.#components = components
  }

  /**
   * Runs the action unless one with this scope and id has succeeded, and then resolves with undefined. Rejects with
   * `ERR_ID_REUSED` if that one had different content, and with `ERR_LIMIT` if a new id cannot be remembered.
   * `content` is decoded data. `scope` starts with the kind of action and its caller, which own the id.
   */
  once<T>(scope: readonly string[], id: string, content: unknown, action: () => Promise<T>): Promise<T | undefined> {
    const name = digestOf(JSON.stringify([scope, id])).toString('latin1')
    const again = (): Promise<T | undefined> => this.once(scope, id, content, action)
    const first = this.#inFlight.get(name)
    if (first !== undefined) return first.then(again, again)
    const digests = { encoded: valueDigestOf(content), canonical: valueDigestOf(sortedCopy(content)) }
    const owner = hashText(scope.slice(0, 2).join()).toString(36)
    const run = this.#run({ name, content: digests, owner }, id, action).finally(() => this.#inFlight.delete(name))
    this.#inFlight.set(name, run)
    return run
  }

  async #run<T>(record: ActionRecord, id: string, action: () => Promise<T>): Promise<T | undefined> {
    const found = this.#ids.find(record.name)
    // A new id is not awaited, so that the actions of a batch start in order.
    const known = found && (await found)
    if (known !== undefined) {
      if (isSameContent(known.content, record.content)) return undefined
      throw new MeshError('ERR_ID_REUSED', `The id "${id}" was already used for a different message.`, {
        details: { id }
      })
    }
    this.#ids.checkRoom(record.name, record.owner)
    this.#ids.reserve(record.owner, 1)
    let result: T
    try {
      result = await action()
    } finally {
      this.#ids.reserve(record.owner, -1)
    }
    const { store, clock } = this.#components
    const changes = this.#ids.add({ ...record, at: Math.floor(clock.now()), attempts: 1, peer: '' })
    // The action has succeeded. If the disk refuses the id, it is still remembered until the node stops.
    await store()
      .write(changes)
      .catch(() => {})
    return result
  }
}

function valueDigestOf(value: unknown): string {
  return digestOf(encodeData(value, 'messagepack')).toString('latin1')
}
