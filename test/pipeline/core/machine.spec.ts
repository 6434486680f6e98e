import assert from 'node:assert/strict'
import { PipelineMachine } from '../../../src/pipeline/core/machine.ts'
import type { PipelineEffect, PipelineInput, StagePlan } from '../../../src/pipeline/core/types.ts'
import { plan } from './world.ts'

function setUp(stages: StagePlan[], random = () => 1) {
  const machine = new PipelineMachine({ stages, random })
  function handle(input: PipelineInput): PipelineEffect[] {
    const effects: PipelineEffect[] = []
    machine.handle(input, 0, effects)
    return effects
  }
  const enter = (...values: unknown[]) => values.flatMap((value) => handle({ kind: 'enter', value, batch: 0 }))
  const succeed = (sequence: number, value: unknown, attempt = 1) =>
    handle({ kind: 'succeeded', sequence, attempt, value })
  const fail = (sequence: number, attempt = 1) => handle({ kind: 'failed', sequence, attempt, error: 'broken' })
  return { machine, handle, enter, succeed, fail }
}

const kinds = (effects: PipelineEffect[]) => effects.map((effect) => effect.kind)
const calls = (effects: PipelineEffect[]) =>
  effects.flatMap((effect) => (effect.kind === 'call' ? [`${effect.stage.name} ${effect.sequence}`] : []))

describe('core/pipeline: machine', () => {
  it('passes the result of each stage to the next', () => {
    const { enter, succeed } = setUp([plan('a'), plan('b')])
    const call = { kind: 'call', sequence: 0, attempt: 1, charges: undefined, established: false }
    assert.deepEqual(enter('x'), [{ ...call, stage: plan('a'), value: 'x' }])
    assert.deepEqual(succeed(0, 'y'), [{ ...call, stage: plan('b'), value: 'y' }])
    assert.deepEqual(succeed(0, 'z'), [{ kind: 'result', sequence: 0, value: 'z' }, { kind: 'idle' }])
  })

  it('respects stage concurrency', () => {
    const one = setUp([plan('a')])
    assert.deepEqual(calls(one.enter(1, 2, 3)), ['a 0'])
    assert.deepEqual(calls(one.succeed(0, 1)), ['a 1'])
    const three = setUp([plan('a', { concurrency: 3 })])
    assert.deepEqual(calls(three.enter(1, 2, 3, 4)), ['a 0', 'a 1', 'a 2'])
  })

  it('emits results in entry order', () => {
    const { enter, succeed } = setUp([plan('a', { concurrency: 3 })])
    enter(1, 2, 3)
    assert.deepEqual(kinds(succeed(2, 'c')), [])
    assert.deepEqual(kinds(succeed(1, 'b')), [])
    assert.deepEqual(
      succeed(0, 'a').map((effect) => (effect.kind === 'result' ? effect.value : effect.kind)),
      ['a', 'b', 'c', 'idle']
    )
  })

  it('starts items at a later stage in order, too', () => {
    const { enter, succeed } = setUp([plan('a', { concurrency: 2 }), plan('b')])
    enter(1, 2)
    assert.deepEqual(calls(succeed(1, 2)), [])
    assert.deepEqual(calls(succeed(0, 1)), ['b 0'])
  })

  it('retries with full jitter, doubling up to the limit, and stops when retries are spent', () => {
    const { machine, enter, fail, handle } = setUp([plan('a', { retries: 4, maxRetryDelay: 300 })])
    enter('x')
    for (const [attempt, delay] of [100, 200, 300, 300].entries()) {
      assert.deepEqual(fail(0, attempt + 1), [{ kind: 'set-timer', sequence: 0, delay }])
      assert.deepEqual(calls(handle({ kind: 'timer', sequence: 0 })), ['a 0'])
    }
    const [stopped] = fail(0, 5)
    assert.ok(stopped?.kind === 'stopped')
    assert.deepEqual([stopped.loss.attempts, stopped.loss.error, stopped.unfinished], [5, 'broken', [0]])
    assert.equal(machine.status[0]!.retried, 4)
    assert.equal(machine.status[0]!.failed, 5)
  })

  it('marks a call as established once its stage has had a result', () => {
    const { enter, succeed } = setUp([plan('a'), plan('b')])
    enter(1, 2)
    const established = succeed(0, 1).map((effect) => effect.kind === 'call' && [effect.stage.name, effect.established])
    assert.deepEqual(established.sort(), [
      ['a', true],
      ['b', false]
    ])
  })

  it('passes the charges of an item to its retry, but not to the next stage', () => {
    const { enter, handle, succeed } = setUp([plan('a'), plan('b')])
    enter('x')
    handle({ kind: 'failed', sequence: 0, attempt: 1, error: 'broken', worker: 'w1' })
    const [retry] = handle({ kind: 'timer', sequence: 0 })
    const [next] = succeed(0, 'y', 2)
    assert.ok(retry?.kind === 'call' && next?.kind === 'call')
    assert.deepEqual([retry.charges?.retries, retry.charges?.failedOn, next.charges], [1, ['w1'], undefined])
  })

  for (const [outcome, options, attempts] of [
    ['failed', { retries: 1 }, 2],
    ['refused', { retries: 5 }, 1],
    ['crashed', { retries: 1, maxCrashes: 3 }, 3],
    ['interrupted', { retries: 0, repeatable: false }, 1],
    ['interrupted', { retries: 1 }, undefined],
    ['not-started', { retries: 0, repeatable: false }, undefined]
  ] as const) {
    const result = attempts === undefined ? 'keeps an item' : `gives an item up at attempt ${attempts}`
    it(`${result} with the outcome ${outcome} and ${JSON.stringify(options)}`, () => {
      const { enter, handle } = setUp([plan('a', { ...options, onError: 'skip' })])
      const last = outcome === 'crashed' ? ['poisoned', 'skipped', 'idle'] : ['skipped', 'idle']
      enter('x')
      for (let attempt = 1; attempt <= (attempts ?? 30); attempt++) {
        const effects = handle({ kind: 'failed', sequence: 0, attempt, error: 'lost', outcome, worker: `w${attempt}` })
        assert.deepEqual(kinds(effects), attempt === attempts ? last : ['set-timer'])
        handle({ kind: 'timer', sequence: 0 })
      }
    })
  }

  it('lets no later item of the batch overtake a retry', () => {
    const { enter, fail, handle } = setUp([plan('a')])
    enter(1, 2)
    assert.deepEqual(kinds(fail(0)), ['set-timer'])
    assert.deepEqual(calls(handle({ kind: 'timer', sequence: 0 })), ['a 0'])
  })

  for (const [onError, effect] of [
    ['skip', 'skipped'],
    ['dead-letter', 'dead-lettered']
  ] as const) {
    it(`${onError} removes the item and continues with the next`, () => {
      const { machine, enter, fail, succeed } = setUp([plan('a', { onError, retries: 0 })])
      enter('x', 'y')
      const effects = fail(0)
      assert.deepEqual(kinds(effects), [effect, 'call'])
      assert.ok(effects[0]?.kind === effect && effects[0].loss.item === 'x')
      assert.deepEqual(kinds(succeed(1, 'Y')), ['result', 'idle'])
      assert.equal(machine.status[0]![effect === 'skipped' ? 'skipped' : 'deadLettered'], 1)
    })
  }

  it('stop cancels and reports the items in flight, and later items run normally', () => {
    const { enter, fail, succeed } = setUp([plan('a', { concurrency: 2, onError: 'stop', retries: 0 })])
    enter(1, 2, 3)
    const effects = fail(1)
    assert.deepEqual(kinds(effects), ['cancel', 'stopped', 'idle'])
    assert.ok(effects[1]?.kind === 'stopped')
    assert.deepEqual(effects[1].unfinished, [0, 1, 2])
    assert.deepEqual(succeed(0, 'late'), [])
    assert.deepEqual(calls(enter(4)), ['a 3'])
  })

  it('serves batches round robin, and emits their results independently', () => {
    const { enter, succeed, handle } = setUp([plan('a')])
    enter(1, 2, 3, 4)
    handle({ kind: 'enter', value: 'single' })
    assert.deepEqual(calls(succeed(0, 1)), ['a 4'])
    assert.deepEqual(kinds(succeed(4, 'single')), ['result', 'call'])
  })

  it('gives the slot of a retrying item to another batch, but not to its own', () => {
    const { enter, fail, succeed, handle } = setUp([plan('a')])
    enter(1, 2)
    handle({ kind: 'enter', value: 'single' })
    assert.deepEqual(calls(fail(0)), ['a 2'])
    assert.deepEqual(calls(handle({ kind: 'timer', sequence: 0 })), [])
    assert.deepEqual(calls(succeed(2, 'single')), ['a 0'])
  })

  it('counts no attempt for an item that a failing pool holds', () => {
    const { machine, enter, succeed, handle } = setUp([plan('a')])
    enter(1)
    handle({ kind: 'enter', value: 'single' })
    assert.deepEqual(calls(handle({ kind: 'held', sequence: 0, attempt: 1 })), ['a 1'])
    succeed(1, 'single')
    assert.partialDeepStrictEqual(handle({ kind: 'timer', sequence: 0 }), [{ kind: 'call', attempt: 1 }])
    assert.equal(machine.status[0]!.retried, 0)
  })

  it('finishes in-flight items on the old stages and runs new items on the new ones', () => {
    const { machine, enter, succeed, handle } = setUp([plan('a')])
    enter(1, 2)
    assert.deepEqual(handle({ kind: 'reconfigure', stages: [plan('b')] }), [])
    assert.deepEqual(calls(enter(3)), [])
    assert.deepEqual(calls(succeed(0, 1)), ['a 1'])
    assert.equal(machine.changing, true)
    const effects = succeed(1, 2)
    assert.deepEqual(kinds(effects), ['result', 'reconfigured', 'call'])
    assert.deepEqual(calls(effects), ['b 2'])
  })

  it('keeps the counters of a retained stage', () => {
    const { machine, enter, succeed, handle } = setUp([plan('a'), plan('b')])
    enter(1)
    succeed(0, 1)
    succeed(0, 1)
    assert.deepEqual(kinds(handle({ kind: 'reconfigure', stages: [plan('b'), plan('c')] })), ['reconfigured'])
    assert.deepEqual(
      machine.status.map((stage) => [stage.name, stage.in, stage.out]),
      [
        ['b', 1, 1],
        ['c', 0, 0]
      ]
    )
  })

  it('withdraws an item wherever it is', () => {
    const { machine, enter, fail, succeed, handle } = setUp([plan('a', { concurrency: 3 })])
    enter('running', 'pausing', 'finished', 'waiting')
    fail(1)
    succeed(2, 'done')
    assert.deepEqual(kinds(handle({ kind: 'withdraw', sequence: 2 })), [])
    assert.deepEqual(kinds(handle({ kind: 'withdraw', sequence: 1 })), ['cancel-timer'])
    assert.deepEqual(kinds(handle({ kind: 'withdraw', sequence: 0 })), ['cancel'])
    assert.deepEqual(kinds(handle({ kind: 'withdraw', sequence: 3 })), ['cancel', 'idle'])
    assert.equal(machine.inFlight, 0)
  })
})
