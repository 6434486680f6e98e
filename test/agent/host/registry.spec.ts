import assert from 'node:assert/strict'
import type { Inbox } from '../../../src/agent/handlers/inbox.ts'
import type { Inbound } from '../../../src/messaging/point-to-point/inbound.ts'
import { openRegistry } from './fixtures.ts'

/** Instances with the given loads, which count their messages and load queries. */
function group(pending: number[], hasHandler = (_index: number) => true) {
  const registry = openRegistry(1_000)
  const got: number[] = pending.map(() => 0)
  let asked = 0
  const agents = pending.map((_, i) => {
    const inbox = {
      isEjected: () => false,
      get pending() {
        asked++
        return pending[i]!
      },
      queueFor: () => (hasHandler(i) ? {} : undefined),
      deliver: () => {
        got[i]!++
        pending[i]!++
      }
    }
    return { name: 'worker', instance: `${i}`, inbox: inbox as unknown as Inbox }
  })
  for (const agent of agents) registry.add(agent)
  const deliver = () => registry.deliver({ target: 'worker', message: {} } as Inbound)
  return { registry, agents, got, deliver, asked: () => asked }
}

describe('AgentRegistry', () => {
  it('picks the least busy instance', () => {
    const { got, deliver } = group([5, 3, 0, 4])
    for (let i = 0; i < 4; i++) deliver()
    assert.deepEqual(got, [0, 1, 3, 0])
  })

  it('prefers a busy instance to an idle one that lacks the handler', () => {
    const { got, deliver } = group([0, 9, 0], (index) => index === 1)
    for (let i = 0; i < 4; i++) deliver()
    assert.deepEqual(got, [0, 4, 0])
  })

  it('picks the least busy instance if none has the handler', () => {
    const { got, deliver } = group([5, 0], () => false)
    deliver()
    assert.deepEqual(got, [0, 1])
  })

  it('distributes messages evenly among equal instances', () => {
    const { got, deliver } = group(Array<number>(100).fill(7))
    for (let i = 0; i < 500; i++) deliver()
    assert.ok(Math.min(...got) >= 3 && Math.max(...got) <= 7, `${got}`)
  })

  it('compares a bounded number of instances', () => {
    const { deliver, asked } = group(Array<number>(500).fill(7))
    for (let i = 0; i < 100; i++) deliver()
    assert.ok(asked() <= 100 * 8, `${asked()}`)
  })

  it('knows a name until its last instance is gone', () => {
    const { registry, agents } = group([0, 0])
    const [first, second] = agents
    registry.remove(first!)
    assert.deepEqual([registry.has('worker'), registry.size], [true, 1])
    registry.remove(first!)
    registry.remove(second!)
    assert.deepEqual([registry.has('worker'), registry.size], [false, 0])
  })
})
