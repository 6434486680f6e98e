import assert from 'node:assert/strict'
import { PipelineMachine } from '../../../src/pipeline/core/machine.ts'
import type { OnError, PipelineEffect, PipelineInput, StagePlan } from '../../../src/pipeline/core/types.ts'

export const plan = (name: string, overrides: Partial<StagePlan> = {}): StagePlan => ({
  name,
  agent: name,
  concurrency: 1,
  onError: 'retry',
  retries: 3,
  retryDelay: 100,
  maxRetryDelay: 5_000,
  maxCrashes: 3,
  timeout: 5_000,
  ...overrides
})

interface Trip {
  item: number
  path: string[]
}

type ItemOutcome = 'result' | 'skipped' | 'dead-lettered' | 'withdrawn' | 'stopped'

/**
 * Simulates a pipeline with slow and failing agents and reconfigurations under a virtual clock. It checks the machine's
 * invariants at every step.
 */
export class World {
  readonly machine: PipelineMachine
  readonly fates = new Map<number, ItemOutcome>()
  readonly #random: () => number
  readonly #failureRate: number
  readonly #events: { at: number; key: string; run: () => void }[] = []
  /** The stages that each item entered under. */
  readonly #lines = new Map<number, readonly StagePlan[]>()
  /** The batch of each item. A single item has a negative number of its own. */
  readonly #batches = new Map<number, number>()
  /** The items that have started each stage and not left it, and those of them whose call is in flight. */
  readonly #calls = new Map<string, Set<number>>()
  readonly #lastOut = new Map<number, number>()
  readonly #running = new Map<string, Set<number>>()
  readonly #lastStarted = new Map<string, number>()
  #stages: readonly StagePlan[]
  #now = 0
  #effects: PipelineEffect[] = []

  constructor(random: () => number, failureRate: number) {
    this.#random = random
    this.#failureRate = failureRate
    this.#stages = this.#anyStages()
    this.machine = new PipelineMachine({ stages: this.#stages, random })
  }

  /** Feeds `count` items with interleaved withdrawals and reconfigurations, until none is in flight. */
  run(count: number): void {
    let entered = 0
    while (entered < count || !this.machine.idle) {
      const rng = this.#random()
      if (rng < 0.6) {
        if (entered < count && rng < 0.4 && this.machine.inFlight < 20) this.#enter(entered++)
      } else if (rng < 0.61) this.#withdraw()
      else if (rng < 0.63 && entered < count) this.#reconfigure()
      else if (rng < 0.632) this.#input({ kind: 'abort' })
      else this.#advance()
      this.#check()
    }
    assert.equal(this.fates.size, count, 'every item has one fate')
    assert.equal(this.machine.changing, false)
    for (const { queued, running } of this.machine.status) assert.equal(queued + running, 0)
  }

  #enter(item: number): void {
    assert.equal(this.machine.nextSequence, item)
    this.#lines.set(item, this.#stages)
    const batch = this.#random() < 0.3 ? undefined : this.#below(3)
    this.#batches.set(item, batch ?? -1 - item)
    this.#input({ kind: 'enter', value: { item, path: [] } satisfies Trip, batch })
  }

  #withdraw(): void {
    const unfinished = this.machine.unfinished()
    const sequence = unfinished[this.#below(unfinished.length)]
    if (sequence === undefined) return
    this.#decide(sequence, 'withdrawn')
    this.#input({ kind: 'withdraw', sequence })
  }

  #reconfigure(): void {
    this.#stages = this.#anyStages()
    this.#input({ kind: 'reconfigure', stages: this.#stages })
  }

  #advance(): void {
    this.#events.sort((a, b) => a.at - b.at)
    const event = this.#events.shift()
    if (event === undefined) return
    this.#now = event.at
    event.run()
  }

  #input(input: PipelineInput): void {
    if (input.kind === 'abort') for (const sequence of this.machine.unfinished()) this.#decide(sequence, 'stopped')
    this.machine.handle(input, this.#now, { push: (effect) => this.#effects.push(effect) })
    const effects = this.#effects
    this.#effects = []
    // The items that a failure has ended free their slots before the next calls start.
    for (const effect of effects.toSorted((a, b) => Number(a.kind === 'call') - Number(b.kind === 'call')))
      this.#do(effect)
  }

  #do(effect: PipelineEffect): void {
    switch (effect.kind) {
      case 'call':
        this.#call(effect)
        break
      case 'cancel':
      case 'cancel-timer': {
        const index = this.#events.findIndex((event) => event.key === `${effect.kind}-${effect.sequence}`)
        assert.ok(index >= 0, 'only in-flight calls are cancelled')
        // Half of the cancelled calls still reply.
        if (effect.kind === 'cancel-timer' || this.#random() < 0.5) this.#events.splice(index, 1)
        break
      }
      case 'set-timer':
        this.#later(effect.delay, `cancel-timer-${effect.sequence}`, () =>
          this.#input({ kind: 'timer', sequence: effect.sequence })
        )
        break
      case 'result': {
        const { item, path } = effect.value as Trip
        assert.equal(item, effect.sequence)
        const batch = this.#batches.get(item)!
        assert.ok(item > (this.#lastOut.get(batch) ?? -1), 'the results of a batch leave in the order of its inputs')
        assert.deepEqual(
          path,
          this.#lines.get(item)!.map((stage) => stage.name),
          'an item takes the stages that it entered under'
        )
        this.#lastOut.set(batch, item)
        this.#decide(item, 'result')
        break
      }
      case 'skipped':
      case 'dead-lettered':
        this.#decide(effect.loss.sequence, effect.kind)
        break
      case 'stopped':
        for (const sequence of effect.unfinished) {
          assert.equal(this.#batches.get(sequence), this.#batches.get(effect.loss.sequence), 'only its own batch fails')
          this.#decide(sequence, 'stopped')
        }
    }
  }

  #call({ sequence, attempt, stage, value }: PipelineEffect & { kind: 'call' }): void {
    const running = this.#running.get(stage.name) ?? new Set()
    this.#running.set(stage.name, running)
    const calls = this.#calls.get(stage.name) ?? new Set()
    this.#calls.set(stage.name, calls)
    const batch = this.#batches.get(sequence)!
    if (!running.has(sequence)) {
      const key = `${stage.name} ${batch}`
      assert.equal(attempt, 1, 'a retry keeps its place in its batch')
      assert.ok(sequence > (this.#lastStarted.get(key) ?? -1), 'the items of a batch start a stage in order')
      this.#lastStarted.set(key, sequence)
    }
    running.add(sequence)
    calls.add(sequence)
    assert.ok(calls.size <= stage.concurrency, 'never more calls than the concurrency')
    const started = [...running].filter((other) => this.#batches.get(other) === batch)
    assert.ok(started.length <= stage.concurrency, 'a retry is not overtaken by more than the concurrency')
    this.#later(this.#random() * 50, `cancel-${sequence}`, () => {
      const trip = value as Trip
      calls.delete(sequence)
      if (this.#random() < 0.05 && !this.fates.has(sequence)) {
        this.#later(this.#random() * 200, `cancel-timer-${sequence}`, () => this.#input({ kind: 'timer', sequence }))
        this.#input({ kind: 'held', sequence, attempt })
      } else if (this.#random() < this.#failureRate) {
        this.#input({ kind: 'failed', sequence, attempt, error: new Error(`${stage.name} failed`) })
      } else {
        if (!this.fates.has(sequence)) running.delete(sequence)
        this.#input({
          kind: 'succeeded',
          sequence,
          attempt,
          value: { item: trip.item, path: [...trip.path, stage.name] }
        })
      }
    })
  }

  /** A first stage with a free slot has started the oldest item of every batch, whatever the other batches do. */
  #check(): void {
    if (this.machine.changing) return
    const { name, concurrency } = this.#stages[0]!
    if ((this.#calls.get(name)?.size ?? 0) === concurrency) return
    const oldest = new Map(
      this.machine
        .unfinished()
        .reverse()
        .map((item) => [this.#batches.get(item), item])
    )
    for (const [batch, item] of oldest)
      assert.ok((this.#lastStarted.get(`${name} ${batch}`) ?? -1) >= item, `item ${item} waits for no other batch`)
  }

  #decide(sequence: number, fate: ItemOutcome): void {
    assert.equal(this.fates.get(sequence), undefined, `item ${sequence} ends once`)
    this.fates.set(sequence, fate)
    this.#offStages(sequence)
  }

  #offStages(sequence: number): void {
    for (const items of [...this.#running.values(), ...this.#calls.values()]) items.delete(sequence)
  }

  #later(delay: number, key: string, run: () => void): void {
    this.#events.push({ at: this.#now + delay, key, run })
  }

  #anyStages(): StagePlan[] {
    const names = ['parse', 'enrich', 'store', 'index'].filter(() => this.#random() < 0.7)
    const onErrors: OnError[] = ['skip', 'dead-letter', 'retry', 'stop']
    return (names.length === 0 ? ['parse'] : names).map((name) => {
      // Keep 'stop' rare, because it cancels a whole batch.
      const onError = onErrors[this.#below(this.#random() < 0.1 ? 4 : 2)]!
      return plan(name, { concurrency: 1 + this.#below(5), onError, retries: onError === 'retry' ? 8 : this.#below(3) })
    })
  }

  #below(bound: number): number {
    return Math.floor(this.#random() * bound)
  }
}
