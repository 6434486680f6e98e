import assert from 'node:assert/strict'
import { Outbox, type OutboxEffect, type OutboxEntry } from '../../../src/delivery/core/outbox.ts'
import { seededRng } from '../../../src/testing/random.ts'

interface Letter extends OutboxEntry {
  name: number
}

function letter(name: number, over: Partial<OutboxEntry> = {}): Letter {
  return {
    name,
    policy: { strategy: 'fixed', maxRetries: 3 },
    expires: Number.POSITIVE_INFINITY,
    attempts: 0,
    uncounted: 0,
    state: 'new',
    at: 0,
    slot: -1,
    failure: undefined,
    ...over
  }
}

/** An outbox and its effects, as strings. */
function bench(random = () => 0.5) {
  const outbox = new Outbox<Letter>(random)
  const effects: OutboxEffect<Letter>[] = []
  const take = (): string[] =>
    effects.splice(0).map((effect) => (effect.kind === 'given-up' ? `given-up ${effect.code}` : effect.kind))
  return { outbox, effects, take }
}

describe('the outbox', () => {
  it('tries again until acknowledged', () => {
    const { outbox, effects, take } = bench()
    const outboxEntry = letter(1)
    outbox.handle({ kind: 'send', outboxEntry }, 0, effects)
    outbox.handle({ kind: 'failed', outboxEntry, error: 'lost' }, 10, effects)
    assert.equal(outbox.wakeAt, 110)
    outbox.handle({ kind: 'tick' }, 109, effects)
    assert.deepEqual(take(), ['transmit'])
    outbox.handle({ kind: 'tick' }, 110, effects)
    outbox.handle({ kind: 'acknowledged', outboxEntry }, 120, effects)
    assert.deepEqual(take(), ['transmit', 'done'])
    assert.equal(outbox.size, 0)
    assert.equal(outbox.wakeAt, Number.POSITIVE_INFINITY)
  })

  it('accepts a late acknowledgement during backoff, once', () => {
    const { outbox, effects, take } = bench()
    const outboxEntry = letter(1)
    outbox.handle({ kind: 'send', outboxEntry }, 0, effects)
    outbox.handle({ kind: 'failed', outboxEntry, error: 'slow' }, 10, effects)
    outbox.handle({ kind: 'acknowledged', outboxEntry }, 20, effects)
    outbox.handle({ kind: 'acknowledged', outboxEntry }, 21, effects)
    outbox.handle({ kind: 'failed', outboxEntry, error: 'later' }, 22, effects)
    outbox.handle({ kind: 'tick' }, 1_000, effects)
    assert.deepEqual(take(), ['transmit', 'done'])
    assert.equal(outbox.size, 0)
  })

  it('expires entries at their ttl, in flight or waiting', () => {
    const { outbox, effects, take } = bench()
    outbox.handle({ kind: 'send', outboxEntry: letter(1, { expires: 500 }) }, 0, effects)
    assert.equal(outbox.wakeAt, 500)
    outbox.handle({ kind: 'tick' }, 500, effects)
    assert.deepEqual(take(), ['transmit', 'given-up ERR_TTL'])
    const waiting = letter(2, { expires: 1_050 })
    outbox.handle({ kind: 'send', outboxEntry: waiting }, 1_000, effects)
    outbox.handle({ kind: 'failed', outboxEntry: waiting, error: 'lost' }, 1_001, effects)
    assert.deepEqual(take(), ['transmit', 'given-up ERR_TTL'], 'the next attempt would come too late')
    assert.equal(outbox.size, 0)
  })

  it('uses a requested delay and ignores an invalid one', () => {
    for (const [delay, wakeAt] of [
      [0, 0],
      [7_000, 7_000],
      [-1, 100],
      [Number.NaN, 100],
      [Number.POSITIVE_INFINITY, 86_400_000]
    ] as const) {
      const { outbox, effects } = bench()
      const outboxEntry = letter(1)
      outbox.handle({ kind: 'send', outboxEntry }, 0, effects)
      outbox.handle({ kind: 'failed', outboxEntry, error: 'no', delay }, 0, effects)
      assert.equal(outbox.wakeAt, wakeAt, `delay ${delay}`)
    }
  })

  it('gives up at once on a final error, and on close for waiting entries', () => {
    const { outbox, effects, take } = bench()
    const [final, waiting, flying] = [letter(1), letter(2), letter(3)]
    for (const outboxEntry of [final, waiting, flying]) outbox.handle({ kind: 'send', outboxEntry }, 0, effects)
    outbox.handle({ kind: 'failed', outboxEntry: final, error: 'never', final: true }, 1, effects)
    outbox.handle({ kind: 'failed', outboxEntry: waiting, error: 'later' }, 1, effects)
    take()
    outbox.handle({ kind: 'close', error: 'stopped' }, 2, effects)
    assert.deepEqual(effects, [{ kind: 'given-up', outboxEntry: waiting, code: undefined, error: 'stopped' }])
    assert.equal(outbox.size, 1)
  })

  it('retries nothing after close and rejects new entries', () => {
    const { outbox, effects, take } = bench()
    const [lost, heard, late] = [letter(1), letter(2), letter(3)]
    for (const outboxEntry of [lost, heard]) outbox.handle({ kind: 'send', outboxEntry }, 0, effects)
    outbox.handle({ kind: 'close', error: 'stopped' }, 1, effects)
    assert.deepEqual(take(), ['transmit', 'transmit'])
    outbox.handle({ kind: 'failed', outboxEntry: lost, error: 'lost' }, 2, effects)
    outbox.handle({ kind: 'acknowledged', outboxEntry: heard }, 2, effects)
    outbox.handle({ kind: 'send', outboxEntry: late }, 3, effects)
    assert.deepEqual(effects, [
      { kind: 'given-up', outboxEntry: lost, code: undefined, error: 'stopped' },
      { kind: 'done', outboxEntry: heard },
      { kind: 'given-up', outboxEntry: late, code: undefined, error: 'stopped' }
    ])
    assert.deepEqual([outbox.size, outbox.wakeAt], [0, Number.POSITIVE_INFINITY])
  })

  const only = process.env['SEED']
  it('settles every entry exactly once, over many seeds', () => {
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

/** Simulates attempts that are randomly acknowledged, refused, lost or acknowledged late. */
function simulate(seed: string): void {
  const { random } = seededRng(`outbox/${seed}`)
  const chance = (share: number): boolean => random() < share
  const outbox = new Outbox<Letter>(random)
  const ends = new Map<number, string>()
  let now = 0
  const agenda: { at: number; run: () => void }[] = []
  const later = (ms: number, run: () => void): unknown => agenda.push({ at: now + ms, run })
  const sink = {
    push(effect: OutboxEffect<Letter>): void {
      const { outboxEntry } = effect
      if (effect.kind !== 'transmit') {
        assert.equal(ends.has(outboxEntry.name), false, `${outboxEntry.name} ended twice`)
        assert.equal(outboxEntry.state, 'settled')
        ends.set(outboxEntry.name, effect.kind === 'done' ? 'done' : `${effect.code}`)
        if (effect.kind === 'given-up' && effect.code === 'ERR_MAX_RETRIES') {
          assert.equal(outboxEntry.attempts, outboxEntry.policy.maxRetries + 1)
        }
        return
      }
      assert.equal(ends.has(outboxEntry.name), false, `${outboxEntry.name} transmitted after its end`)
      assert.ok(outboxEntry.attempts <= outboxEntry.policy.maxRetries + 1)
      assert.ok(now < outboxEntry.expires || outboxEntry.attempts === 1)
      const fail = (): void =>
        outbox.handle({ kind: 'failed', outboxEntry, error: 'no', final: chance(0.05) }, now, sink)
      const acknowledge = (): void => outbox.handle({ kind: 'acknowledged', outboxEntry }, now, sink)
      if (chance(0.3)) later(random() * 100, acknowledge)
      else if (chance(0.2)) fail()
      else {
        later(random() * 300, fail)
        if (chance(0.2)) later(random() * 2_000, acknowledge)
      }
    }
  }
  const parcels = Array.from({ length: 100 }, (_, name) =>
    letter(name, {
      policy: { strategy: 'exponential', maxRetries: Math.floor(random() * 5) },
      expires: chance(0.4) ? random() * 3_000 : Number.POSITIVE_INFINITY
    })
  )
  for (const outboxEntry of parcels)
    later(random() * 2_000, () => outbox.handle({ kind: 'send', outboxEntry }, now, sink))
  for (let steps = 0; agenda.length > 0 || outbox.wakeAt < Number.POSITIVE_INFINITY; steps++) {
    assert.ok(steps < 10_000, 'it never comes to rest')
    agenda.sort((a, b) => a.at - b.at)
    if (outbox.wakeAt <= (agenda[0]?.at ?? Number.POSITIVE_INFINITY)) {
      now = Math.max(now, outbox.wakeAt)
      outbox.handle({ kind: 'tick' }, now, sink)
    } else {
      const event = agenda.shift()!
      now = event.at
      event.run()
    }
  }
  assert.equal(ends.size, parcels.length)
  assert.equal(outbox.size, 0)
}
