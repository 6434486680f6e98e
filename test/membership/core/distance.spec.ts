import assert from 'node:assert/strict'
import { LAN_MS } from '../../../src/base/core/locality.ts'
import { Network } from './network.ts'
import { eachSeed } from './seeds.ts'

/** Two unlabelled nodes. Change `delay` to change the path between them. */
function pair(seed: number, delay: [number, number]) {
  const network = new Network({ seed, delay })
  const other = network.start('other', { unlabelled: true })
  const own = network.start('own', { bootstrap: ['other'], unlabelled: true })
  return { network, own, other, distance: () => own.machine.distance('other') }
}

describe('distance to a peer, simulated', () => {
  eachSeed('is known within 3 s of joining', (seed) => {
    const { network, distance } = pair(seed, [80, 90])
    assert.equal(distance(), undefined)
    network.run(3_000)
    assert.ok(distance()! >= 160 && distance()! <= 180, `${distance()} ms`)
  })

  eachSeed('follows a change of path within 10 s, in both directions', (seed, random) => {
    const delay: [number, number] = [0.1, 1]
    const { network, distance } = pair(seed, delay)
    network.run(20_000 + 10_000 * random())
    assert.equal(distance(), LAN_MS)
    delay.splice(0, 2, 80, 95)
    assert.notEqual(
      network.runUntil(() => distance()! >= 160, 10_000),
      undefined
    )
    delay.splice(0, 2, 0.1, 1)
    assert.notEqual(
      network.runUntil(() => distance() === LAN_MS, 3_000),
      undefined
    )
  })

  eachSeed('stays the same while both event loops stall', (seed, random) => {
    const { network, own, other, distance } = pair(seed, [0.1, 1])
    network.run(3_000)
    for (const peer of ['own', 'other']) network.set(peer, 'load', 0.9)
    for (let i = 0; i < 1_500; i++) {
      for (const node of [own, other]) node.stalledUntil = network.now + 150 * random()
      network.run(100 + 100 * random())
      assert.equal(distance(), LAN_MS)
    }
  })

  it('outlasts the connection for ten minutes', () => {
    const { network, distance } = pair(1, [80, 80])
    network.run(5_000)
    network.crash('other')
    network.run(60_000)
    assert.equal(Math.round(distance()!), 160)
    network.run(600_000)
    assert.equal(distance(), undefined)
  })
})
