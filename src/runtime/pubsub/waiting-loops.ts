import type { Message } from '../../../protocols/envelope/message.ts'
import type { MeshError } from '../../../protocols/errors.ts'

interface Waiting<Loop> {
  readonly loop: Loop
  readonly resolve: (result: IteratorResult<Message>) => void
  readonly reject: (error: MeshError) => void
}

/** Loops over a subscription that has nothing for them, in the order in which they asked; one that asked twice waits twice. */
export class WaitingLoops<Loop extends object> {
  #waiting: Waiting<Loop>[] = []

  /** Whose turn it is. */
  get first(): Loop | undefined {
    return this.#waiting[0]?.loop
  }

  get length(): number {
    return this.#waiting.length
  }

  wait(loop: Loop): Promise<IteratorResult<Message>> {
    return new Promise((resolve, reject) => this.#waiting.push({ loop, resolve, reject }))
  }

  /** Gives the first what it waits for: a message, or the news of a gap. */
  answer(next: Message | MeshError): void {
    const { resolve, reject } = this.#waiting.shift()!
    if (next instanceof Error) reject(next)
    else resolve({ done: false, value: next })
  }

  /** It is over for the loop. */
  leave(loop: Loop): void {
    const left = this.#waiting.filter((one) => one.loop === loop)
    if (left.length === 0) return
    this.#waiting = this.#waiting.filter((one) => one.loop !== loop)
    for (const { resolve } of left) resolve({ done: true, value: undefined })
  }

  /** It is over for all. */
  end(): void {
    for (const { resolve } of this.#waiting.splice(0)) resolve({ done: true, value: undefined })
  }

  fail(error: MeshError): void {
    for (const { reject } of this.#waiting.splice(0)) reject(error)
  }
}
