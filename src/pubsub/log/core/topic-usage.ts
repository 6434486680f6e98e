/** Measures each topic's part of a log, and groups many small topics with a common prefix into a family. */

import { MAX_COMPARED } from '../../core/fair-cuts.ts'

/** The weight of a full log. */
export const CAPACITY = 2 ** 36

/** An entry weighs its fraction of the limit on messages or of the limit on bytes, whichever is larger. */
export function weightOf(size: number, limits: { messages: number; bytes: number }): number {
  return Math.ceil(CAPACITY * Math.max(1 / limits.messages, size / limits.bytes))
}

/** The total weight of some entries, and the sequence number and wall-clock time of the newest. */
export interface Use {
  weight: number
  last: number
  time: number
}

/** Usage by name. A name is a topic, or a family, which is written as its prefix and `*`. */
export class TopicUsage {
  readonly names = new Map<string, Use>()
  weight = 0
  /** Saves the lookup during a burst on one topic. */
  #latestName = ''
  #latest: Use | undefined

  add(name: string, weight: number, last: number, time: number): void {
    let use = name === this.#latestName ? this.#latest : this.names.get(name)
    if (use === undefined) this.names.set(name, (use = { weight: 0, last, time }))
    this.#latestName = name
    this.#latest = use
    this.weight += weight
    use.weight += weight
    if (last > use.last) use.last = last
    if (time > use.time) use.time = time
  }

  static sum(usages: readonly TopicUsage[], rename = (name: string): string => name): TopicUsage {
    const sum = new TopicUsage()
    for (const { names } of usages)
      for (const [name, { weight, last, time }] of names) sum.add(rename(name), weight, last, time)
    return sum
  }

  /** Returns a function that gives the name that pays for a topic. A large topic always pays for itself. */
  owners(): (name: string) => string {
    const isLarge = (name: string): boolean => (this.names.get(name)?.weight ?? 0) * MAX_COMPARED >= this.weight
    const names = [...this.names.keys()]
    const small = names.filter((name) => !isFamily(name) && !isLarge(name))
    const familyOf = groupNames(small, MAX_COMPARED, names.filter(isFamily))
    const owners = new Map<string, string>()
    return (name) => {
      let owner = owners.get(name)
      if (owner === undefined) owners.set(name, (owner = isLarge(name) ? name : familyOf(name)))
      return owner
    }
  }

  /** Replaces topics by their owners if there are more than `max` names. */
  folded(max: number = MAX_COMPARED): TopicUsage {
    return this.names.size > max ? TopicUsage.sum([this], this.owners()) : this
  }
}

export function isFamily(name: string): boolean {
  return name.endsWith('*')
}

/**
 * Forms a family wherever more than `max` names share a prefix, longest prefix first. Returns a function that gives the
 * nearest family of a name, or the name itself.
 */
export function groupNames(
  names: readonly string[],
  max: number,
  known: readonly string[] = []
): (name: string) => string {
  const families = new Map(known.map((family) => [family.slice(0, -1), family]))
  const byLength: Map<string, number>[] = []
  const count = (prefix: string, members: number): void => {
    const counts = (byLength[prefix.length] ??= new Map())
    counts.set(prefix, (counts.get(prefix) ?? 0) + members)
  }
  for (const name of names) count(prefixOf(name), 1)
  for (let length = byLength.length - 1; length >= 0; length--) {
    for (const [prefix, members] of byLength[length] ?? []) {
      if (members > max) families.set(prefix, `${prefix}*`)
      else if (length > 0 && !families.has(prefix)) count(prefixOf(prefix), members)
    }
  }
  return (name) => {
    for (let prefix = name; prefix !== '' && families.size > 0; ) {
      const family = families.get((prefix = prefixOf(prefix)))
      if (family !== undefined) return family
    }
    return name
  }
}

/** The part of a token before an id, as in `run-x7` or `run7`. */
const STEM = /[^\d.]*[-_:/](?=[^.])|[^\d.]+(?=\d+\.?$)/y

/** The next shorter prefix. It ends with a token or a stem, because the first characters of ids would split a family. */
function prefixOf(name: string): string {
  if (isFamily(name)) return name.slice(0, -1)
  const token = name.length < 2 ? 0 : name.lastIndexOf('.', name.length - 2) + 1
  STEM.lastIndex = token
  return name.slice(0, STEM.test(name) ? STEM.lastIndex : token)
}

/** Whether a pattern matches some topic with the family's prefix. */
export function mayMatchFamily(pattern: string, family: string): boolean {
  const wanted = pattern.split('.')
  const tokens = family.slice(0, -1).split('.')
  for (const [i, token] of tokens.entries()) {
    const one = wanted[i]
    if (one === '>') return true
    if (one !== '*' && !(i === tokens.length - 1 ? one?.startsWith(token) : one === token)) return false
  }
  return true
}
