/** Injects faults into five voters while clients keep working, then checks that no acknowledged write was lost. */

import { readFile } from 'node:fs/promises'
import { until } from '../../../test/kit/until.ts'
import { check, type Verdict } from '../../simulate/linearizability/check.ts'
import { parseHistory } from '../../simulate/linearizability/history.ts'
import { Voters } from './voters.ts'

const VOTERS = 5
const PROCESSES = 2
/** Total concurrent clients. More would make the linearizability search too slow. */
const CLIENTS = 5
/** Operations that must complete before, during and after each fault. */
const PROGRESS = 20
/** Timeout in ms, long enough for many elections and restarts. */
const TIMEOUT_MS = 90_000
/** Maximum search configurations per key. */
const LIMIT = 2_000_000
/** The pause between a client's rounds while voters restart, in ms. */
const RESTART_PAUSE_MS = 200

export interface TrialOptions {
  /** Number of faults to inject. */
  rounds: number
  told?: (text: string) => void
}

export interface Report {
  /** The injected faults, in order. */
  faults: string[]
  operations: number
  unknown: number
  verdicts: Verdict[]
  /** Number of acknowledged writes to unique keys. */
  acknowledged: number
  /** Acknowledged keys that are missing on any voter. */
  lost: string[]
  /** The history file. It exists until the trial is disposed. */
  file: string
}

type Fault = (trial: Trial) => Promise<void>

export class Trial implements AsyncDisposable {
  readonly voters: Voters
  readonly #options: TrialOptions
  readonly #faults: string[] = []
  #round = 0

  private constructor(options: TrialOptions, voters: Voters) {
    this.#options = options
    this.voters = voters
  }

  static async begin(options: TrialOptions): Promise<Trial> {
    return new Trial(options, await Voters.start(VOTERS, PROCESSES))
  }

  async run(): Promise<Report> {
    const { voters } = this
    const file = voters.path('history.jsonl')
    const clients = Array.from({ length: PROCESSES * CLIENTS }, (_, i) => `c${i}`)
    await Promise.all(
      voters.clients.map((host, i) =>
        host.call('work', clients.slice(i * CLIENTS, (i + 1) * CLIENTS), file, this.#keys)
      )
    )
    await this.progress()
    for (; this.#round < this.#options.rounds; await this.#moveOn()) await this.#befall()
    const entries = (await Promise.all(voters.clients.map((host) => host.call('rest')))).flat()
    const lost = await Promise.all(voters.indexes.map((i) => voters.hosts[i]!.call('missing', entries)))
    const history = parseHistory(await readFile(file, 'utf8'))
    return {
      faults: this.#faults,
      operations: history.length,
      unknown: history.filter(({ end }) => end === null).length,
      verdicts: check(history, LIMIT),
      acknowledged: entries.length,
      lost: [...new Set(lost.flat())],
      file
    }
  }

  /** Waits for `PROGRESS` more operations to complete. */
  async progress(): Promise<void> {
    const counts = async (): Promise<number> => {
      const each = await Promise.all(this.voters.clients.map((host) => host.call('answered')))
      return each.reduce((sum, count) => sum + count, 0)
    }
    const enough = (await counts()) + PROGRESS
    await until(`answers, after ${this.#faults.at(-1)}`, async () => (await counts()) >= enough, TIMEOUT_MS)
  }

  /** Slows the clients while the processes load, and restores full speed while the voters catch up. */
  async restart(which: readonly number[]): Promise<void> {
    const pace = (ms: number) => Promise.all(this.voters.clients.map((host) => host.call('pace', ms)))
    await pace(RESTART_PAUSE_MS)
    await this.voters.restart(...which)
    await pace(0)
  }

  async leader(): Promise<number> {
    let leader: number | undefined
    await until('a leader', async () => (leader = await this.voters.leader()) !== undefined, TIMEOUT_MS)
    return leader!
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.voters[Symbol.asyncDispose]()
  }

  get #keys(): string[] {
    return [`a${this.#round}`, `b${this.#round}`]
  }

  async #befall(): Promise<void> {
    const possible = this.voters.network === undefined ? PROCESS_FAULTS : { ...PROCESS_FAULTS, ...CUTS }
    const [name, fault] = Object.entries(possible)[this.#round % Object.keys(possible).length]!
    this.#faults.push(name)
    this.#options.told?.(`${this.#round + 1}: ${name}`)
    await fault(this)
    await this.progress()
  }

  async #moveOn(): Promise<void> {
    this.#round++
    await Promise.all(this.voters.clients.map((host) => host.call('moveOn', this.#keys)))
  }
}

async function killed(trial: Trial, ...which: number[]): Promise<void> {
  await trial.voters.kill(...which)
  if (which.length < VOTERS / 2) await trial.progress()
  await trial.restart(which)
}

const PROCESS_FAULTS: Record<string, Fault> = {
  'kill -9 of the leader': async (trial) => killed(trial, await trial.leader()),
  'kill -9 of two voters': async (trial) => killed(trial, ...shuffled(trial.voters.indexes).slice(0, 2)),
  'the leader is suspended': async (trial) => {
    const host = trial.voters.hosts[await trial.leader()]!
    host.freeze()
    await trial.progress()
    host.thaw()
  },
  'kill -9 of all voters': async (trial) => killed(trial, ...trial.voters.indexes)
}

/** Partitions the two groups in both directions. */
async function split(trial: Trial, some: readonly number[], others: readonly number[]): Promise<void> {
  const network = trial.voters.network!
  for (const a of some) for (const b of others) await Promise.all([network.cut(a, b), network.cut(b, a)])
  await trial.progress()
  await network.heal()
}

async function oneWay(trial: Trial, cut: (leader: number, other: number) => Promise<void>): Promise<void> {
  const leader = await trial.leader()
  for (const other of trial.voters.indexes) if (other !== leader) await cut(leader, other)
  await trial.progress()
  await trial.voters.network!.heal()
}

const CUTS: Record<string, Fault> = {
  'the leader is partitioned from the other voters, but not from clients': async (trial) => {
    const leader = await trial.leader()
    const others = trial.voters.indexes.filter((i) => i !== leader)
    await split(trial, [leader], others)
  },
  'a minority and one client are partitioned': async (trial) => {
    const order = shuffled(trial.voters.indexes)
    await split(trial, [...order.slice(0, 2), VOTERS], [...order.slice(2), VOTERS + 1])
  },
  'messages from the leader to the other voters are dropped': (trial) =>
    oneWay(trial, (a, b) => trial.voters.network!.cut(a, b)),
  'messages from the other voters to the leader are dropped': (trial) =>
    oneWay(trial, (a, b) => trial.voters.network!.cut(b, a))
}

function shuffled(items: readonly number[]): number[] {
  return items
    .map((item) => ({ item, at: Math.random() }))
    .sort((a, b) => a.at - b.at)
    .map(({ item }) => item)
}
