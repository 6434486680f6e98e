import assert from 'node:assert/strict'
import { QueueLosses } from '../../../src/pubsub/queue/queue-losses.ts'

const NOTICE = { queue: 'pool', publisher: 'shop', reason: 'closed', messages: 1, topics: ['orders'] } as const

function lossesWith(...peers: string[]) {
  const members = new Set(peers)
  const told: string[] = []
  const list = () => Array.from(members, (peer) => ({ peer, delivery: 'at-least-once' }))
  const losses = new QueueLosses('self', list, (peer) => told.push(peer) > 0)
  return { losses, members, told }
}

describe('the notice of a queue group’s loss', () => {
  it('does not return to the node that has passed it on', () => {
    const { losses, members, told } = lossesWith('stopping')
    losses.add(NOTICE, 0, 'stopping')
    losses.flush(0)
    members.add('new')
    losses.flush(1)
    assert.deepEqual(told, ['new'])
  })

  for (const [leftAt, expected] of [
    [100, ['first', 'second']],
    [5_000, ['first']]
  ] as const) {
    it(`goes to ${expected} if its member leaves after ${leftAt} ms`, () => {
      const { losses, members, told } = lossesWith('first')
      losses.add(NOTICE, 0)
      losses.flush(0)
      members.add('second').delete('first')
      losses.flush(leftAt)
      members.add('third').delete('second')
      losses.flush(leftAt + 1)
      assert.deepEqual(told, expected)
    })
  }
})
