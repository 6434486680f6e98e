import { IntrusiveSet, type IntrusiveSetMember } from '../../../base/core/collections/intrusive-set.ts'

interface OpenSend extends IntrusiveSetMember {
  readonly id: string
  readonly template: { readonly attributes: { readonly source: string } }
}

/** Set of unsettled sends. The index by id is built at the first lookup, because most programs never cancel. */
export class OpenSends<T extends OpenSend> {
  readonly #all = new IntrusiveSet<T>()
  #byId: Map<string, T[]> | undefined

  add(send: T): void {
    this.#all.add(send)
    this.#byId?.set(send.id, [...(this.#byId.get(send.id) ?? []), send])
  }

  delete(send: T): void {
    this.#all.delete(send)
    if (this.#byId === undefined) return
    const others = this.#byId.get(send.id)?.filter((other) => other !== send) ?? []
    if (others.length > 0) this.#byId.set(send.id, others)
    else this.#byId.delete(send.id)
    if (this.#all.size === 0) this.#byId = undefined
  }

  values(): T[] {
    return this.#all.values()
  }

  /** The sends with this id, of one agent or of all. An agent has several if it used the id for several targets. */
  find(source: string | undefined, id: string): T[] {
    if (this.#all.size === 0) return []
    this.#byId ??= Map.groupBy(this.#all.values(), (send) => send.id)
    return (
      this.#byId.get(id)?.filter((send) => source === undefined || send.template.attributes.source === source) ?? []
    )
  }
}
