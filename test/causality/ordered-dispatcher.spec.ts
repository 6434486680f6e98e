import assert from 'node:assert/strict'
import { OrderedDispatcher } from '../../src/causality/ordered-dispatcher.ts'
import type { OrderedMessage } from '../../src/causality/ordered-message.ts'

describe('OrderedDispatcher', () => {
  function setUp() {
    const ends: (() => void)[] = []
    const out = new OrderedDispatcher({ endOfIteration: (end) => void ends.push(end) })
    const told: string[] = []
    const item = (name: string, published = false): OrderedMessage => ({
      published,
      deliver: () => void told.push(name),
      late: () => void told.push(`${name}, late`),
      wait: () => void told.push(`${name} keeps its bytes`)
    })
    const iteration = () => {
      for (const end of ends.splice(0)) end()
    }
    return { out, told, item, iteration }
  }

  it('defers messages that follow a publication in the same iteration, in order', () => {
    const { out, told, item, iteration } = setUp()
    out.deliver(item('first'), undefined, true)
    out.deliver(item('news', true), undefined, true)
    out.deliver(item('second'), undefined, true)
    out.deliver(item('more', true), undefined, false)
    assert.deepEqual(told, ['first', 'news', 'second keeps its bytes'])
    iteration()
    assert.deepEqual(told.slice(3), ['second', 'more'])
  })

  it('releases a backlog of publications in steps, all within the iteration', () => {
    const ends: (() => void)[] = []
    const out = new OrderedDispatcher({ endOfIteration: (end) => void ends.push(end) })
    const steps = [0]
    const run = {
      published: true,
      length: 100,
      deliver: () => void steps.push(steps.pop()! + 100),
      late() {},
      wait() {}
    }
    for (let i = 0; i < 50; i++) out.deliver(run, undefined, false)
    for (const end of ends.splice(0)) {
      steps.push(0)
      end()
    }
    assert.deepEqual(steps, [600, 600, 600, 600, 600, 600, 600, 600, 200, 0])
  })

  it('does not let a late duplicate overtake the original', () => {
    const { out, told, item, iteration } = setUp()
    out.deliver(item('news', true), undefined, true)
    out.deliver(item('one'), undefined, false)
    out.deliver(item('two'), undefined, false)
    out.late(item('two'))
    assert.deepEqual(told, ['news', 'two keeps its bytes'])
    iteration()
    assert.deepEqual(told.slice(2), ['one', 'two', 'two, late'])
    out.late(item('three'))
    assert.equal(told.at(-1), 'three, late')
  })

  it('delivers all deferred messages when stopped', () => {
    const { out, told, item } = setUp()
    out.deliver(item('news', true), undefined, true)
    out.deliver(item('one'), undefined, false)
    out.late(item('two'))
    out.stop()
    assert.deepEqual(told.slice(2), ['one', 'two, late'])
  })
})
