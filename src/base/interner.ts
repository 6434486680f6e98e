import { createHash } from 'node:crypto'

/** Intern pool with weak values. Equal texts get the same object for as long as anything else refers to it. */
export class Interner<T extends object> {
  readonly #values = new Map<string, WeakRef<T>>()
  readonly #collected = new FinalizationRegistry<string>((key) => {
    if (this.#values.get(key)?.deref() === undefined) this.#values.delete(key)
  })

  /** `text` must determine the result of `create`, which must never be changed. */
  intern(text: string, create: () => T): T {
    const key = createHash('sha256').update(text).digest('base64')
    const known = this.#values.get(key)?.deref()
    if (known !== undefined) return known
    const value = create()
    this.#values.set(key, new WeakRef(value))
    this.#collected.register(value, key)
    return value
  }
}
