import { join } from 'node:path'
import { createNode, type InviteOptions, type Node, type NodeOptions } from '../../../src/index.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { freePort } from '../../kit/free-port.ts'
import { until } from '../../kit/until.ts'

export const DAY = 86_400_000

/** An issuer on real sockets, and a way to start hosts. Each node has an agent of its name that answers pings. */
export async function ticketMesh(options: NodeOptions = {}) {
  const stack = new AsyncDisposableStack()
  const { path } = stack.use(await temporaryFolder())
  const { now } = systemClock
  stack.defer(() => void (systemClock.now = now))
  const folder = (name: string) => join(path, name)
  const agents = new Map()
  const start = async (name: string, given: NodeOptions = {}) => {
    const node = stack.use(await createNode({ name, dataDir: folder(name), logger: false, ...given }))
    agents.set(node, await node.agent(name, { handle: { ping: () => 'pong' } }))
    return node
  }
  const pings = (from: Node, to: string): Promise<boolean> =>
    agents
      .get(from)
      .request(to, null, { type: 'ping', timeout: 1_000 })
      .then(
        () => true,
        () => false
      )
  const listen = [`127.0.0.1:${await freePort()}`]
  const mesh = {
    cloud: await start('cloud', { createMesh: true, listen, ...options }),
    listen,
    folder,
    start,
    pings,
    reaches: (from: Node, to: string) => until(`${from.name} to reach ${to}`, () => pings(from, to)),
    ticket: async (given?: InviteOptions) => (await mesh.cloud.hosts.invite(given)).ticket,
    async add(name: string, invite?: InviteOptions, given?: NodeOptions) {
      const node = await start(name, { join: await mesh.ticket(invite), ...given })
      await node.ready()
      return node
    },
    names: async (all = false) => (await mesh.cloud.hosts.list({ all })).map(({ name }) => name),
    /** Sets the wall clock of all nodes ahead of the real one. */
    setClock: (ahead: number) => void (systemClock.now = () => now() + ahead),
    [Symbol.asyncDispose]: () => stack.disposeAsync()
  }
  return mesh
}

export const refusal = (reason: string) => ({
  code: 'ERR_UNTRUSTED',
  details: { key: 'join', reason },
  message: new RegExp(reason)
})
