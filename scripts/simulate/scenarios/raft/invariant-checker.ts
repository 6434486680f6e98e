/** Checks Raft's safety properties (Ongaro's thesis, figure 3.2) after every step. */

import type { Status } from '../../../../src/consensus/core/raft/raft.ts'
import type { Write } from '../../../../src/consensus/core/raft/ready.ts'
import type { Configuration, Entry, Snapshot } from '../../../../src/consensus/core/raft/types.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { type Register, textOf } from './register.ts'

/** A node's log, reconstructed from its disk writes. */
interface Log {
  start: number
  terms: number[]
  /** The snapshot's configuration, followed by those in the log in index order. */
  configurations: { index: number; configuration: Configuration }[]
  commit: number
  /** State after the last step. `led` is the latest term that the node has led since it started. */
  term: number
  led: number
  leads: boolean
}

export class InvariantChecker {
  /** The greatest index that any node has known to be committed. */
  committed = 0
  confirmed = 0
  readonly #sim: SimulationRun
  readonly #logs = new Map<string, Log>()
  /** The leader of each term. */
  readonly #leaders = new Map<number, string>()
  /** The content and preceding term of every entry seen, by index and term. */
  readonly #entries = new Map<string, string>()
  /** The terms of committed entries. */
  readonly #terms: number[] = [0]
  /** The earliest term in which a node has known each entry to be committed. */
  readonly #committedIn: number[] = [0]
  /** The state hash after each entry. */
  readonly #hashes: number[] = []
  /** The commit index at the start of each read. */
  readonly #reads = new Map<number, number>()

  constructor(sim: SimulationRun) {
    this.#sim = sim
  }

  started(node: string, { index, term, configuration }: Snapshot, entries: readonly Entry[]): void {
    const configurations = [{ index, configuration }]
    const before = { term: 0, led: 0, leads: false }
    const log: Log = { start: index, terms: [term], configurations, commit: index, ...before }
    for (const entry of entries) if (entry.index > index) add(log, entry)
    this.#logs.set(node, log)
  }

  writes(node: string, { snapshot, entries, hardState }: Write): void {
    const log = this.#logs.get(node)!
    if (snapshot !== undefined) {
      const story = { node, index: snapshot.index, commit: log.commit }
      this.#sim.must(snapshot.index > log.commit, 'a snapshot never replaces committed entries', story)
      this.started(node, snapshot, [])
    }
    const now = this.#logs.get(node)!
    const { start, terms, configurations } = now
    const first = entries[0]
    if (first === undefined) return
    const details = { node, index: first.index, commit: log.commit }
    this.#sim.must(first.index > log.commit, 'committed entries are never truncated', details)
    const still = (hardState?.term ?? log.term) === log.led
    this.#sim.must(
      !still || first.index > start + terms.length - 1,
      'leader append-only: a leader never removes its entries',
      details
    )
    terms.length = first.index - start
    now.configurations = configurations.filter(({ index }) => index < first.index)
    for (const entry of entries) {
      this.#matches(entry, terms.at(-1)!)
      add(now, entry)
    }
  }

  /** Checks Log Matching. Comparing the preceding term covers all earlier entries by induction. */
  #matches(entry: Entry, before: number): void {
    const key = `${entry.index}/${entry.term}`
    const text = `${before}: ${textOf(entry)}`
    const known = this.#entries.get(key) ?? text
    this.#entries.set(key, text)
    this.#sim.must(known === text, 'log matching: index and term identify an entry and its predecessor', {
      key,
      known,
      text
    })
  }

  stands({ id, role, term, commit, last, configuration }: Status, life: number): void {
    const log = this.#logs.get(id)!
    this.#sim.must(commit >= log.commit, 'the commit index never decreases', { id, commit, known: log.commit })
    const latest = log.configurations.at(-1)!.configuration
    this.#sim.must(configuration === latest, 'a node uses the latest configuration in its log', {
      id,
      configuration,
      latest
    })
    this.#sim.must(commit <= last, 'the log contains every committed entry', { id, commit, last })
    for (let index = Math.max(log.commit, log.start) + 1; index <= commit; index++) this.#commits(id, term, index, log)
    log.commit = Math.max(log.commit, commit)
    log.term = term
    log.leads = role === 'leader'
    if (!log.leads) return
    log.led = term
    const leader = `${id} in incarnation ${life}`
    const known = this.#leaders.get(term)
    this.#sim.must((known ?? leader) === leader, 'election safety: at most one leader per term', {
      term,
      known,
      leader
    })
    if (known !== undefined) return
    this.#leaders.set(term, leader)
    for (let index = log.start + 1; index <= this.committed; index++) {
      // A delayed vote can elect a leader after a later term has committed entries.
      if (this.#committedIn[index]! > term) continue
      const story = { leader, term, index, is: log.terms[index - log.start], committed: this.#terms[index] }
      this.#sim.must(story.is === story.committed, 'leader completeness: a leader has every committed entry', story)
    }
  }

  #commits(node: string, now: number, index: number, log: Log): void {
    const term = log.terms[index - log.start]!
    if (this.#terms[index] === undefined) this.#areLed(now, index, term)
    this.#terms[index] ??= term
    this.#committedIn[index] = Math.min(now, this.#committedIn[index] ?? now)
    const story = { node, index, term, known: this.#terms[index] }
    this.#sim.must(story.known === term, 'state machine safety: one entry is committed at an index', story)
    this.committed = Math.max(this.committed, index)
  }

  /** Checks Leader Completeness: leaders of later terms must already have a newly committed entry. */
  #areLed(now: number, index: number, term: number): void {
    for (const [leader, { leads, term: later, start, terms }] of this.#logs) {
      if (!leads || later <= now || index <= start) continue
      const is = terms[index - start]
      this.#sim.must(is === term, 'leader completeness: a leader has every committed entry', {
        leader,
        later,
        index,
        term,
        is
      })
    }
  }

  handsOut(node: string, committed: readonly Entry[], onDisk: readonly Entry[]): void {
    for (const entry of committed) {
      const there = onDisk[entry.index - (onDisk[0]?.index ?? 0)]
      const holds = there?.index === entry.index && there.term === entry.term
      this.#sim.must(holds, 'applied entries are on the local disk', { node, index: entry.index, term: entry.term })
    }
  }

  applied(node: string, entry: Entry, register: Register): void {
    const log = this.#logs.get(node)!
    const details = { node, index: entry.index, commit: log.commit }
    this.#sim.must(entry.index <= log.commit, 'only committed entries are applied', details)
    this.restored(node, register)
  }

  restored(node: string, { index, hash }: Register): void {
    this.#hashes[index] ??= hash
    const story = { node, index, hash, known: this.#hashes[index] }
    this.#sim.must(story.known === hash, 'state machine safety: the same state after the same entry', story)
  }

  readBegins(context: number): void {
    this.#reads.set(context, this.committed)
  }

  readConfirmed(context: number, index: number): void {
    const committed = this.#reads.get(context)
    this.#sim.must(committed !== undefined, 'a read is answered once', { context })
    this.#sim.must(index >= committed!, 'a read sees every entry committed before it began', {
      context,
      index,
      committed
    })
    this.#reads.delete(context)
    this.confirmed++
  }

  readAbandoned(context: number): void {
    this.#sim.must(this.#reads.delete(context), 'a read is answered once', { context })
  }
}

function add(log: Log, entry: Entry): void {
  const { index, term } = entry
  log.terms.push(term)
  if (entry.kind === 'configuration') log.configurations.push({ index, configuration: entry.configuration })
}
