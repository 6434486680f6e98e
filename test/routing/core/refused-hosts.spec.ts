import assert from 'node:assert/strict'
import { RefusedHosts } from '../../../src/routing/core/refused-hosts.ts'
import { Router } from '../../../src/routing/core/router.ts'
import { seeded } from '../../base/core/seeded.ts'
import { numbers } from '../../kit/numbers.ts'

const self = { peer: 'self', region: undefined, zone: undefined }

function groupOf(size: number) {
  const router = new Router({ self, random: seeded(1), events: [], defer: (deed) => deed() })
  const members = numbers(size).map((i) => router.add('worker', `host-${i}`, `w${i}`))
  return { router, members }
}

describe('RefusedHosts', () => {
  it('tries each other node once', () => {
    const { router } = groupOf(5)
    const refusals = new RefusedHosts()
    const asked = new Set<string>()
    for (let again = true; again; ) {
      const member = router.choose('worker', 'job', 0, refusals.narrow(undefined))!
      asked.add(member.instance)
      again = refusals.add(member, 'job', 0, undefined)
      assert.equal(again, asked.size < 5)
    }
  })

  it('tries at most 16 nodes', () => {
    const { members } = groupOf(100)
    const refusals = new RefusedHosts()
    assert.equal(
      members.findIndex((member) => !refusals.add(member, 'job', 0, undefined)),
      15
    )
  })

  it('skips nodes that are full, unavailable or excluded', () => {
    const { router, members } = groupOf(2)
    const [first, second] = members
    const elsewhere = (constraints?: Parameters<RefusedHosts['add']>[3]) =>
      new RefusedHosts().add(first!, 'job', 0, constraints)
    assert.equal(elsewhere(), true)
    assert.equal(elsewhere({ full: (peer) => peer === 'host-1' }), false)
    assert.equal(elsewhere({ peer: 'host-0' }), false)
    assert.equal(elsewhere({ instance: 'w0' }), false)
    assert.equal(elsewhere({ key: 'k' }), false)
    assert.equal(elsewhere({ coordinated: 'group' }), false)
    for (const _ of numbers(5)) router.report(second!, 'failure', 0)
    assert.equal(elsewhere(), false)
  })
})
