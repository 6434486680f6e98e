/** Checks that an observer's view converges to the truth after faults, and that reports end with the observer. */

import type { MeshObserver, Node } from '../../../src/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { Scenario } from './types.ts'

const FAILURE_TIMEOUT = 2_000
const SECRET = 'secret payload'
/** Time for the view to converge, in ms. It allows for dial backoffs and for the expiry of a lease. */
const CONVERGENCE = 90_000

export const monitoring: Scenario = {
  name: 'monitoring',
  async play(play) {
    const { chance } = play
    const nodes = 3 + chance.below(4)
    const limits = { failureTimeout: FAILURE_TIMEOUT }
    const mesh = await play.mesh({ nodes: Array.from({ length: nodes }, () => ({ limits })), ...play.network() })
    const everybody = Array.from({ length: nodes }, (_, i) => i)
    /** Handler runs in each node's current life. */
    const handled: number[] = []
    const host = (i: number) => {
      const node = mesh.nodes[i]!
      handled[i] = 0
      return node.agent('worker', {
        handle: {
          work: ({ data, trace }) => {
            if (mesh.nodes[i] === node) handled[i]!++
            if (data.fails) throw new Error(data.text)
            return trace!.traceparent.endsWith('-01')
          }
        }
      })
    }
    const storm = new FaultInjector(play, mesh, { nodes, victims: everybody.slice(1), together: [], revive: host })
    await mesh.run(Promise.all(everybody.map(host)))
    const caller = await mesh.nodes[0]!.agent('caller')
    const observer = await mesh.nodes[0]!.observe()
    const work = () => {
      const target = { name: 'worker', peer: mesh.nodes[chance.pick(everybody)]!.peerId }
      const data = { text: SECRET, fails: chance.happens(0.3) }
      play.watch(mesh, 'request', caller.request(target, data, { type: 'work' }))
      const shown = JSON.stringify([observer.snapshot(), observer.traces.list()])
      play.must(!shown.includes(SECRET), 'reports hold no message data')
    }
    await storm.rage(chance.between(5_000, 30_000), work)

    const truth = () => everybody.map((i) => `${mesh.nodes[i]!.name} up ${handled[i]}`)
    const agrees = () => viewOf(observer).join() === truth().join()
    const views = () => ({ truth: truth(), view: viewOf(observer) })
    await play.until(mesh, 'the view converges once the faults have ended', agrees, views, CONVERGENCE)

    const victim = chance.pick(everybody.slice(1))
    storm.crash(victim)
    const failed = () => viewOf(observer)[victim] === `node-${victim} failed undefined`
    await play.until(mesh, 'a crashed node is shown as failed', failed, views, 2 * FAILURE_TIMEOUT)

    await observer.close()
    await mesh.advance(35_000)
    for (const node of mesh.nodes.filter((_, i) => i !== victim)) {
      play.must(!(await samples(node)), 'no node samples traces after the observer has closed', { node: node.name })
    }
  }
}

function viewOf(observer: MeshObserver): string[] {
  const { nodes, agents } = observer.snapshot()
  const hosts = agents.find(({ name }) => name === 'worker')?.hosts ?? []
  return nodes.map(
    ({ name, peer, state }) => `${name} ${state} ${hosts.find((at) => at.peer === peer)?.stats?.handled}`
  )
}

async function samples(node: Node): Promise<boolean> {
  const probe = await node.agent('probe')
  return (await probe.request({ name: 'worker', peer: node.peerId }, {}, { type: 'work' })).data
}
