import type { TargetConfiguration } from '../../../../src/consensus/core/raft/configuration.ts'
import type { RaftOptions } from '../../../../src/consensus/core/raft/options.ts'
import { Raft, type RaftEffect, type RaftInput, type Status } from '../../../../src/consensus/core/raft/raft.ts'
import type { Ready } from '../../../../src/consensus/core/raft/ready.ts'
import type {
  Entry,
  HardState,
  Message,
  MessageContent,
  MessageOf,
  Snapshot
} from '../../../../src/consensus/core/raft/types.ts'
import { seeded } from '../../../base/core/seeded.ts'

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

/** A log of commands in these terms, from index 1 on. */
export const logOf = (...terms: number[]): Entry[] =>
  terms.map((term, i) => ({ index: i + 1, term, kind: 'command', data: bytes(`${i + 1}`) }))

export const first = (voters: readonly string[], learners: readonly string[] = []): Snapshot => ({
  index: 0,
  term: 0,
  configuration: { voters, outgoing: [], learners },
  data: bytes('')
})

interface Setting {
  voters?: readonly string[]
  learners?: readonly string[]
  log?: readonly Entry[]
  hardState?: Partial<HardState>
  options?: Partial<RaftOptions>
  snapshot?: Snapshot
}

/** A single node, `a`, whose disk the test controls. */
export class LoneNode {
  readonly raft: Raft
  /** Output that the test has not inspected yet. */
  readonly readies: Ready[] = []

  constructor({ voters = ['a', 'b', 'c'], learners, log = [], hardState, options = {}, snapshot }: Setting = {}) {
    const start = {
      id: 'a',
      hardState: { term: log.at(-1)?.term ?? 0, vote: undefined, commit: 0, ...hardState },
      snapshot: snapshot ?? first(voters, learners),
      entries: log
    }
    this.raft = new Raft(start, options, seeded(1))
  }

  get status(): Status {
    return this.raft.status()
  }

  handle(input: RaftInput): RaftEffect[] {
    const effects: RaftEffect[] = []
    this.raft.handle(input, effects)
    return effects
  }

  ticks(count: number): void {
    for (let i = 0; i < count; i++) this.handle({ kind: 'tick' })
  }

  receive(from: string, term: number, content: MessageContent): void {
    this.handle({ kind: 'receive', message: { ...content, from, to: 'a', term } })
  }

  propose(...data: string[]): RaftEffect[] {
    return this.handle({ kind: 'propose', data: data.map(bytes) })
  }

  reconfigure(target: TargetConfiguration): RaftEffect[] {
    return this.handle({ kind: 'reconfigure', target })
  }

  /** Takes the output without writing or applying it. */
  take(): Ready[] {
    const taken: Ready[] = []
    for (let ready = this.raft.take(); ready !== undefined; ready = this.raft.take()) taken.push(ready)
    this.readies.push(...taken)
    return taken
  }

  /** Processes all output and returns the sent messages. */
  flush(): Message[] {
    const sent: Message[] = []
    for (let batch = this.take(); batch.length > 0; batch = this.take()) {
      for (const { write, atOnce, commits, afterPersist, committed } of batch) {
        sent.push(...atOnce, ...commits, ...afterPersist)
        if (write !== undefined) this.handle({ kind: 'persisted', number: write.number })
        const applied = committed.at(-1)?.index ?? write?.snapshot?.index
        if (applied !== undefined) this.handle({ kind: 'applied', index: applied })
      }
    }
    return sent
  }

  sent<Kind extends Message['kind']>(kind: Kind): MessageOf<Kind>[] {
    return this.flush().filter((message): message is MessageOf<Kind> => message.kind === kind)
  }

  /** Wins an election and commits its first entry. Returns the term. */
  lead(agreeing: readonly string[] = ['b', 'c']): number {
    this.handle({ kind: 'campaign' })
    this.flush()
    for (const pre of [true, false]) {
      const { role, term, configuration } = this.status
      if (role === 'leader') break
      for (const voter of [...configuration.voters, ...configuration.outgoing]) {
        if (voter !== 'a') this.receive(voter, pre ? term + 1 : term, { kind: 'vote-reply', pre, granted: true })
      }
      this.flush()
    }
    const { term } = this.status
    for (const voter of agreeing) this.agree(voter)
    this.flush()
    return term
  }

  /** Makes a follower acknowledge the log up to `index`. */
  agree(from: string, index = this.status.last): void {
    this.receive(from, this.status.term, { kind: 'append-reply', index, rejected: undefined })
  }
}
