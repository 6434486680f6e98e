/** A voter and gateways for HTTP workers, in virtual time. The test plays the worker, and picks each request's gateway. */

import assert from 'node:assert/strict'
import type { CommandAnswer } from '../../../protocols/http2/commands.ts'
import { PROTOCOL_LEVEL } from '../../../protocols/level.ts'
import { Balancer, WorkerGateway } from '../../../scripts/simulate/scenarios/http-workers/balancer.ts'
import type { Node } from '../../../src/index.ts'
import { assemble } from '../../../src/node/assemble.ts'
import { resolveSimulatedConfig } from '../../../src/testing/node-config.ts'
import { World } from '../../../src/testing/world.ts'
import { REPLICATED } from '../../jobs/kit.ts'

export const LATENCY_MS = 20

/** The job has the id `job`. */
export const workerMesh = (...names: string[]) => workerMeshOn({}, ...names)

export async function workerMeshOn(disks: { syncLatency?: [number, number] }, ...names: string[]) {
  const world = new World({ seed: 1, latency: [LATENCY_MS, LATENCY_MS], disks })
  const hosts = new Map<string, { node: Node; address: string; balancer: Balancer }>()
  const run = <T>(promise: Promise<T>) => world.time.run(promise, 60_000)

  async function start(name: string, options = {}) {
    const slot = await world.place(name)
    const bootstrap = Array.from(hosts.values(), ({ address }) => address)
    const config = resolveSimulatedConfig({ name, bootstrap, ...options }, true)
    const gateway = new WorkerGateway()
    const node = await run(assemble(config, { ...slot, gateways: [gateway] }))
    const balancer = new Balancer(world.time.clock(), [0])
    balancer.reachable.set(0, gateway)
    hosts.set(name, { node, address: slot.address, balancer })
    return node
  }

  async function post(name: string, path: string, data?: unknown, wait = 3) {
    const { status, body } = await run(hosts.get(name)!.balancer.post(path, data, wait))
    return { status, body: JSON.parse(body || 'null') }
  }

  const pull = (name: string) => post(name, `/agents/worker/jobs?commands=true&level=${PROTOCOL_LEVEL}&lease=30000`)

  /** Begins an attempt. Its commands belong to the handler unless they name another frame. Later requests are held for `wait` seconds. */
  async function begin(holder: string, wait?: number) {
    const pulled = await pull(holder)
    assert.equal(pulled.status, 200)
    const all: object[] = []
    const state: { cursor?: string; first: number } = { first: 0 }
    /** Resolves with the events, or with a status other than 200. A new holder gets all commands again. */
    async function send(name: string, ...commands: object[]): Promise<CommandAnswer['events'] | number> {
      all.push(...commands.map((command) => ({ frame: '0', ...command })))
      const request = { ...state, commands: all.slice(state.first) }
      const { status, body } = await post(
        name,
        `/jobs/${pulled.body.id}/commands`,
        request,
        all.length > 0 ? wait : undefined
      )
      if (status !== 200) return status
      Object.assign(state, { cursor: body.cursor, first: body.received })
      return body.resend ? send(name) : body.events
    }
    assert.deepEqual(await send(holder), [{ kind: 'run', frame: '0' }])
    /** Does not wait for the answer. */
    function push(name: string, command: object) {
      all.push(command)
      const request = { ...state, commands: all.slice(state.first), push: true }
      void hosts.get(name)!.balancer.post(`/jobs/${pulled.body.id}/commands`, request, 3)
    }
    return { state, send, push }
  }

  const voter = await start('voter', { controlPlane: { expect: 1 } })
  for (const name of names) await run((await start(name)).ready({ peers: hosts.size - 1 }))
  const front = await run(voter.agent('front'))
  return {
    ...{ world, run, start, pull, begin },
    front,
    jobs: voter.jobs,
    balancerOf: (name: string) => hosts.get(name)!.balancer,
    instancesAt: (name: string) => hosts.get(name)!.balancer.reachable.get(0)!.inventory('worker').instances,
    submit: () => run(front.send('worker', null, { ...REPLICATED, id: 'job' })),
    /** Begins a drain. */
    leave: (name: string) => void hosts.get(name)!.node.stop(),
    crash(name: string) {
      world.crash(name)
      hosts.delete(name)
    },
    async [Symbol.asyncDispose]() {
      await run(Promise.all(Array.from(hosts.values(), ({ node }) => node.stop({ drain: false }))))
    }
  }
}
