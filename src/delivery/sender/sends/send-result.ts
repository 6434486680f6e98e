import type { Receipt } from '../../../messaging/types.ts'

/** The promises of one tracked send. They are created on demand, because restored messages have no caller. */
export class SendResult {
  readonly #durable: boolean
  #settled: PromiseWithResolvers<Receipt> | undefined
  #receipt: PromiseWithResolvers<Receipt> | undefined
  #hasReceipt = false

  constructor(durable: boolean) {
    this.#durable = durable
  }

  /** The final outcome. Callers need not observe it. */
  get settled(): Promise<Receipt> {
    this.#settled ??= Promise.withResolvers()
    return this.#settled.promise
  }

  /** Resolves when a durable message is stored, and otherwise with the final outcome. */
  get receipt(): Promise<Receipt> {
    if (!this.#durable) return this.settled
    this.#receipt ??= Promise.withResolvers()
    return this.#receipt.promise
  }

  /** Whether a caller waits for a 'stored' receipt. */
  get awaitsReceipt(): boolean {
    return this.#receipt !== undefined && !this.#hasReceipt
  }

  /** Gives the caller its receipt. The final outcome follows. */
  stored(receipt: Receipt): void {
    this.#hasReceipt = true
    this.#receipt?.resolve(receipt)
  }

  resolve(receipt: Receipt): void {
    this.#settled?.resolve(receipt)
    if (this.awaitsReceipt) this.stored(receipt)
  }

  /** Adopts the result of an earlier send with the same id. */
  follow(receipt: Receipt): void {
    this.#settled?.promise.catch(ignored)
    this.#settled?.resolve(receipt.settled)
    this.stored(receipt)
  }

  reject(error: unknown): void {
    this.#settled?.promise.catch(ignored)
    this.#settled?.reject(error)
    this.#receipt?.reject(error)
  }
}

/** Prevents an unhandled rejection. */
function ignored(): void {}
