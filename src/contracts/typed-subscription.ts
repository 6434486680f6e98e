import type { Message } from '../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../protocols/errors.ts'
import type { Subscription } from '../pubsub/common/types.ts'
import { runValidator } from './run-validator.ts'
import type { TopicContract } from './types.ts'
import { replaceData, validationError } from './validate.ts'

/** Validates messages as they are read. An invalid one is reported and skipped, which acknowledges it. */
export function typedSubscription(
  inner: Subscription,
  { name, schema }: TopicContract,
  skipped: (error: MeshError) => void
): Subscription {
  // A redelivered message may be the same object, and must not be transformed twice.
  const validated = new WeakSet<Message>()
  const nextValid = async (messages: AsyncIterator<Message>): Promise<IteratorResult<Message>> => {
    for (;;) {
      const next = await messages.next()
      if (next.done || validated.has(next.value)) return next
      try {
        const result = await runValidator(schema, next.value.data)
        if (!result.issues) {
          replaceData(next.value, result.value)
          validated.add(next.value)
          return next
        }
        skipped(validationError(name, result.issues))
      } catch (error) {
        // A validator that throws counts as a loop body that throws: the message is released unacknowledged.
        await messages.return?.()
        throw error
      }
    }
  }
  return {
    pattern: inner.pattern,
    get ready() {
      return inner.ready
    },
    get position() {
      return inner.position
    },
    close: () => inner.close(),
    unsubscribe: () => inner.unsubscribe(),
    stats: () => inner.stats(),
    [Symbol.asyncDispose]: () => inner.close(),
    [Symbol.asyncIterator]: () => {
      const messages = inner[Symbol.asyncIterator]()
      return {
        next: () => nextValid(messages),
        return: async () => (await messages.return?.()) ?? { done: true, value: undefined }
      }
    }
  }
}
