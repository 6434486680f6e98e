import { handled } from '../base/deadline.ts'

/**
 * Starts `produce`, yields what it emits, and then ends as it does. The producer never waits for the reader. The reader
 * resumes in its own async context, so its calls are not nested in a step that emits.
 */
export function relay<T>(produce: (emit: (item: T) => void) => Promise<void>): AsyncGenerator<T> {
  const queue: T[] = []
  let wake: (() => void) | undefined
  let hasEnded = false
  const emit = (item: T): void => {
    queue.push(item)
    wake?.()
  }
  const ended = handled(
    produce(emit).finally(() => {
      hasEnded = true
      wake?.()
    })
  )
  return (async function* () {
    while (queue.length > 0 || !hasEnded) {
      if (queue.length === 0) await new Promise<void>((resolve) => (wake = resolve))
      yield* queue.splice(0)
    }
    await ended
  })()
}
