import { refuse } from './kinds.ts'

/**
 * Key of the method that converts a received message to a plain object. Its attributes are lazy getters, which encoders
 * do not see, so it needs this conversion when it is sent or stored as data.
 */
export const PLAIN_FORM: unique symbol = Symbol('plain form')

/**
 * Fallback for data that an encoder rejected. Returns a copy with every received message converted to a plain object,
 * or throws like `refuse` if there is none. Ordinary data never pays for this traversal.
 */
export function plainForm(value: unknown, kinds: number, format: string, root?: string): unknown {
  const form = new PlainForm()
  let plain: unknown
  try {
    plain = form.of(value)
  } catch {
    // The value is too deep or a getter threw. `refuse` reports that below.
  }
  return form.found && plain !== undefined ? plain : refuse(value, kinds, format, root)
}

class PlainForm {
  found = false
  /** Copies by original. A copy is registered before it is filled, so cycles are preserved and rejected later. */
  readonly #forms = new Map<object, unknown>()

  of(value: unknown): unknown {
    if (typeof value !== 'object' || value === null) return value
    if (!this.#forms.has(value)) this.#form(value)
    return this.#forms.get(value)
  }

  #form(value: object): void {
    const prototype = Object.getPrototypeOf(value)
    if (PLAIN_FORM in value) {
      this.found = true
      this.#forms.set(value, this.of((value[PLAIN_FORM] as () => object)()))
    } else if (prototype === Array.prototype) {
      const given = value as unknown[]
      const items: unknown[] = this.#begin(value, [])
      // Stop at the first hole. A sparse array can have billions, and is rejected later.
      for (let i = 0; i < given.length && i in given; i++) items.push(this.of(given[i]))
      items.length = given.length
    } else if (prototype === Map.prototype) {
      const map = this.#begin(value, new Map())
      for (const [key, item] of value as Map<unknown, unknown>) map.set(this.of(key), this.of(item))
    } else if (prototype === Set.prototype) {
      const set = this.#begin(value, new Set())
      for (const item of value as Set<unknown>) set.add(this.of(item))
    } else if (prototype === Object.prototype || prototype === null) {
      const members = this.#begin(value, Object.create(null))
      for (const [key, item] of Object.entries(value)) members[key] = this.of(item)
    } else this.#forms.set(value, value)
  }

  #begin<Form>(value: object, form: Form): Form {
    this.#forms.set(value, form)
    return form
  }
}
