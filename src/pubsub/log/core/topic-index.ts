/** Records which topics a log has had, also after their entries are gone. */

/** Each number is 0 if there is no such entry. */
export interface TopicMarks {
  /** The sequence number of the newest entry. */
  last: number
  /** That of the newest evicted entry, and a wall-clock time at or after its publication. */
  lost: number
  lostTime: number
}

/** What is known of the topics that a pattern matches. */
export interface Matches extends TopicMarks {
  /** The newest evicted entry that is certain to match. */
  certain: number
}

interface Node extends TopicMarks {
  /** A topic, or a family: a prefix and `>`. */
  readonly name: string
  readonly parent: Node | undefined
  children: Map<string, Node> | undefined
  /** The weight of the retained entries of this topic and of all below it. */
  weight: number
}

const MAX_TOPICS = 65_536
const MAX_FAMILIES = 256
/** A branch floods if it has this part of the log, and this many times as much as the sibling that it would displace. */
const FLOOD_SHARE = 1 / 16
const FLOOD_RATIO = 4

/**
 * Trie of topics. It may overstate what a pattern matches, but never understates it: at its limit, the older half of
 * the topics become families that are known only by their first token.
 */
export class TopicIndex {
  #root = nodeOf('', undefined)
  #byName = new Map<string, Node>()
  /** Saves the lookup during a burst on one topic. */
  #latest = this.#root
  /** Entries up to this sequence number are gone without a record of their topics. */
  unknownThrough = 0

  add(topic: string, sequence: number, weight: number): void {
    const node = this.#node(topic)
    if (sequence > node.last) node.last = sequence
    reweigh(node, weight)
  }

  /** `sequence` and `time` are those of the newest entry that goes, and `weight` is that of all. */
  evict(topic: string, sequence: number, time: number, weight: number): void {
    const node = this.#node(topic)
    merge(node, { last: sequence, lost: sequence, lostTime: time })
    // A topic that was folded has left its weight with its family.
    const own = Math.min(weight, node.weight)
    const family = own < weight ? (this.#byName.get(familyOf(topic)) ?? this.#byName.get('>')) : undefined
    reweigh(node, -own)
    if (family !== undefined) reweigh(family, -Math.min(weight - own, family.weight))
  }

  /** Returns a test for the topics that have a flooding sibling at some token. It is valid for one eviction. */
  quiet(): (topic: string) => boolean {
    const least = this.#root.weight * FLOOD_SHARE
    const floods = new Map<Node, number>()
    const floodBelow = (parent: Node): number => {
      let largest = floods.get(parent)
      if (largest !== undefined) return largest
      largest = 0
      for (const [token, { weight }] of parent.children!)
        if (token !== '>' && weight >= least) largest = Math.max(largest, weight)
      floods.set(parent, largest)
      return largest
    }
    return (topic) => {
      for (let node = this.#byName.get(topic); node?.parent !== undefined; node = node.parent)
        if (node.weight * FLOOD_RATIO < floodBelow(node.parent)) return true
      return false
    }
  }

  evictUnknown(through: number): void {
    this.unknownThrough = Math.max(this.unknownThrough, through)
  }

  /** The topics and families that have lost entries. */
  evicted(): (TopicMarks & { name: string })[] {
    return [...this.#byName.values().filter(({ lost }) => lost > 0)]
  }

  /** It does not count the entries up to `unknownThrough`. */
  find(pattern: string): Matches {
    const found: Matches = { last: 0, lost: 0, lostTime: 0, certain: 0 }
    const tokens = pattern.split('.')
    const take = (node: Node): void => {
      merge(found, node)
      if (!node.name.endsWith('>')) found.certain = Math.max(found.certain, node.lost)
    }
    const walk = (node: Node, depth: number): void => {
      const token = tokens[Math.min(depth, tokens.length - 1)]
      if (depth >= tokens.length) take(node)
      if (node.children === undefined || (depth >= tokens.length && token !== '>')) return
      const family = node.children.get('>')
      if (family !== undefined) take(family)
      const children = token === '*' || token === '>' ? node.children.values() : [node.children.get(token!)]
      for (const child of children) if (child !== undefined) walk(child, depth + 1)
    }
    walk(this.#root, 0)
    return found
  }

  #node(name: string): Node {
    if (name === this.#latest.name) return this.#latest
    if (this.#byName.size >= MAX_TOPICS && !this.#byName.has(name)) this.#fold()
    return (this.#latest = this.#byName.get(name) ?? this.#insert(name))
  }

  #insert(name: string): Node {
    let node = this.#root
    const tokens = name.split('.')
    for (const [i, token] of tokens.entries()) {
      const children = (node.children ??= new Map())
      node = children.get(token) ?? nodeOf(i === tokens.length - 1 ? name : tokens.slice(0, i + 1).join('.'), node)
      children.set(token, node)
    }
    this.#byName.set(name, node)
    return node
  }

  #fold(): void {
    const nodes = [...this.#byName.values()].sort((a, b) => b.last - a.last)
    const families = new Set<string>()
    this.#root = nodeOf('', undefined)
    this.#byName = new Map()
    for (const [i, node] of nodes.entries()) {
      const family = familyOf(node.name)
      const isFolded = i >= MAX_TOPICS / 2
      if (isFolded && families.size < MAX_FAMILIES) families.add(family)
      const name = !isFolded ? node.name : families.has(family) ? family : '>'
      const into = this.#byName.get(name) ?? this.#insert(name)
      merge(into, node)
      reweigh(
        into,
        (node.children?.values() ?? [].values()).reduce((own, { weight }) => own - weight, node.weight)
      )
    }
  }
}

function nodeOf(name: string, parent: Node | undefined): Node {
  return { name, parent, last: 0, lost: 0, lostTime: 0, weight: 0, children: undefined }
}

function familyOf(topic: string): string {
  return topic.replace(/\..*/su, '.>')
}

function reweigh(topic: Node, change: number): void {
  for (let node: Node | undefined = topic; node !== undefined; node = node.parent) node.weight += change
}

function merge(into: TopicMarks, { last, lost, lostTime }: TopicMarks): void {
  into.last = Math.max(into.last, last)
  into.lost = Math.max(into.lost, lost)
  into.lostTime = Math.max(into.lostTime, lostTime)
}
