import assert from 'node:assert/strict'
import { failureDelay } from '../../../src/base/core/retry.ts'
import { Charges } from '../../../src/delivery/core/failure-policy.ts'
import { Outbox, type OutboxEntry } from '../../../src/delivery/core/outbox.ts'
import { seededRng } from '../../../src/testing/random.ts'

const NEVER = Number.POSITIVE_INFINITY

function entryFor(name: string, expires = NEVER): OutboxEntry {
  return { template: { name }, expires, attempts: 0, state: 'ready', at: 0, slot: -1 }
}

/** Adds an entry and opens its first attempt. */
function begun(outbox: Outbox<OutboxEntry>, name = 'worker', expires = NEVER): OutboxEntry {
  const entry = entryFor(name, expires)
  outbox.add(entry)
  outbox.begin(entry)
  return entry
}

function assertEmpty({ size, inFlight, delayed, wakeAt }: Outbox<OutboxEntry>): void {
  assert.deepEqual([size, inFlight, [...delayed], wakeAt], [0, 0, [], NEVER])
}

describe('Outbox', () => {
  it('makes a delayed entry ready again when it is due', () => {
    const outbox = new Outbox()
    const entry = begun(outbox)
    assert.deepEqual([entry.state, outbox.size, outbox.inFlight, outbox.wakeAt], ['in-flight', 1, 1, NEVER])
    outbox.end(entry, true, 110)
    assert.deepEqual([entry.state, outbox.inFlight, outbox.wakeAt], ['delayed', 0, 110])
    assert.equal(outbox.takeDue(109), undefined)
    assert.equal(outbox.takeDue(110), entry)
    assert.equal(entry.state, 'ready')
    outbox.begin(entry)
    assert.equal(entry.attempts, 2)
    assert.equal(outbox.settle(entry), true)
    assertEmpty(outbox)
  })

  it('takes back an attempt that is not counted', () => {
    const outbox = new Outbox()
    const entry = begun(outbox, 'worker', 500)
    outbox.end(entry, false)
    assert.deepEqual([entry.state, entry.attempts, outbox.inFlight, outbox.wakeAt], ['ready', 0, 0, 500])
  })

  it('returns entries with a distant expiry exactly when they expire', () => {
    const outbox = new Outbox()
    const [late, early] = [entryFor('worker', 150_002), entryFor('worker', 150_001)]
    for (const entry of [late, early]) outbox.add(entry, 0)
    assert.ok(outbox.wakeAt <= 150_001)
    assert.equal(outbox.takeDue(150_000), undefined)
    assert.deepEqual([outbox.wakeAt, [...outbox.delayed]], [150_001, []])
    assert.equal(outbox.takeDue(150_002), early)
    assert.equal(outbox.takeDue(150_002), late)
  })

  it('accepts a late acknowledgement during a delay, once', () => {
    const outbox = new Outbox()
    const entry = begun(outbox)
    outbox.end(entry, true, 110)
    assert.deepEqual([outbox.settle(entry), outbox.settle(entry)], [true, false])
    assert.equal(outbox.takeDue(1_000), undefined)
    assertEmpty(outbox)
  })

  for (const [when, prepare, state] of [
    ['in flight', () => {}, 'in-flight'],
    ['waiting for a worker', (outbox, entry) => outbox.end(entry, false), 'ready'],
    ['delayed beyond it', (outbox, entry) => outbox.end(entry, true, 900), 'delayed'],
    [
      'ready after a delay',
      (outbox, entry) => {
        outbox.end(entry, true, 100)
        outbox.takeDue(100)
      },
      'ready'
    ]
  ] satisfies [string, (outbox: Outbox<OutboxEntry>, entry: OutboxEntry) => void, string][]) {
    it(`returns an entry at its ttl when it is ${when}`, () => {
      const outbox = new Outbox()
      const entry = begun(outbox, 'worker', 500)
      prepare(outbox, entry)
      assert.equal(outbox.wakeAt, 500)
      assert.equal(outbox.takeDue(499), undefined)
      assert.equal(outbox.takeDue(500), entry)
      assert.equal(entry.state, state)
      outbox.settle(entry)
      assertEmpty(outbox)
    })
  }

  it('counts the delayed entries of each agent', () => {
    const outbox = new Outbox()
    for (const [name, at] of Object.entries({ a: 10, b: 20 })) {
      outbox.end(begun(outbox, name), true, at)
      outbox.end(begun(outbox, 'a'), true, 30)
    }
    assert.deepEqual(Object.fromEntries(outbox.delayed), { a: 3, b: 1 })
    outbox.takeDue(20)
    outbox.takeDue(20)
    assert.deepEqual(Object.fromEntries(outbox.delayed), { a: 2 })
  })

  const only = process.env['SEED']
  it('settles every entry exactly once, over many seeds [slow]', () => {
    const seeds = only === undefined ? Array.from({ length: 300 }, (_, i) => `${i}`) : [only]
    for (const seed of seeds) {
      try {
        simulate(seed)
      } catch (error) {
        throw new Error(`SEED=${seed}`, { cause: error })
      }
    }
  })
})

interface Job extends OutboxEntry {
  readonly maxRetries: number
  readonly charges: Charges
  /** The earliest time of its next attempt. */
  notBefore: number
}

/** Simulates attempts that are randomly acknowledged, turned away, refused, failed or acknowledged late. */
function simulate(seed: string): void {
  const { random } = seededRng(`outbox/${seed}`)
  const chance = (share: number): boolean => random() < share
  const outbox = new Outbox<Job>()
  const open = new Set<Job>()
  const ended = new Set<Job>()
  let now = 0
  const agenda: { at: number; run: () => void }[] = []
  const later = (ms: number, run: () => void): unknown => agenda.push({ at: now + ms, run })

  function settle(job: Job): void {
    assert.equal(outbox.settle(job), !ended.has(job))
    assert.equal(job.state, 'settled')
    if (open.delete(job)) assert.ok(now <= job.expires, 'it outlived its ttl')
    ended.add(job)
  }

  function fail(job: Job): void {
    if (ended.has(job)) return
    const { maxRetries, charges } = job
    const outcome = chance(0.05) ? 'refused' : chance(0.2) ? 'not-started' : 'failed'
    const verdict = charges.judge(outcome, undefined, now, {
      maxRetries,
      maxCrashes: 3,
      durable: false,
      repeatable: true
    })
    if (verdict === 'exhausted') assert.equal(job.attempts, maxRetries + 1)
    if (verdict === 'wait') {
      outbox.end(job, false)
      later(random() * 200, () => ended.has(job) || attempt(job))
    } else if (verdict === 'retry') {
      job.notBefore = now + failureDelay({ strategy: 'exponential', maxRetries }, charges.retries, random)
      outbox.end(job, true, job.notBefore)
    } else settle(job)
  }

  function attempt(job: Job): void {
    assert.equal(job.state, 'ready')
    assert.ok(now >= job.notBefore && now < job.expires)
    outbox.begin(job)
    assert.ok(job.attempts <= job.maxRetries + 1)
    if (chance(0.3)) later(random() * 100, () => settle(job))
    else if (chance(0.2)) fail(job)
    else {
      later(random() * 300, () => fail(job))
      if (chance(0.2)) later(random() * 2_000, () => settle(job))
    }
  }

  const total = 100
  for (let i = 0; i < total; i++) {
    later(random() * 2_000, () => {
      const entry = entryFor(`agent-${i % 3}`, chance(0.4) ? now + 1 + random() * 1_000 : NEVER)
      const job = { ...entry, maxRetries: Math.floor(random() * 5), charges: new Charges(), notBefore: now }
      open.add(job)
      outbox.add(job)
      attempt(job)
    })
  }
  for (let steps = 0; agenda.length > 0 || outbox.wakeAt < NEVER; steps++) {
    assert.ok(steps < 10_000, 'it never comes to rest')
    agenda.sort((a, b) => a.at - b.at)
    if (outbox.wakeAt <= (agenda[0]?.at ?? NEVER)) {
      now = outbox.wakeAt
      const job = outbox.takeDue(now)!
      assert.ok(open.has(job), 'due after its end')
      if (now < job.expires) attempt(job)
      else settle(job)
    } else {
      const event = agenda.shift()!
      now = event.at
      event.run()
    }
    const inState = (wanted: Job['state']): number => [...open].filter(({ state }) => state === wanted).length
    assert.equal(outbox.size, open.size)
    assert.equal(outbox.inFlight, inState('in-flight'))
    assert.equal(
      outbox.delayed.values().reduce((sum, count) => sum + count, 0),
      inState('delayed')
    )
  }
  assert.equal(ended.size, total)
  assertEmpty(outbox)
}
