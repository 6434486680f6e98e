/** Runs the scenario named in the first argument, then prints the resources that keep the process alive. */

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { RELAY_V2_HOP_CODEC } from '@libp2p/circuit-relay-v2'
import type { Connection, PeerId, Startable } from '@libp2p/interface'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { LOOPBACK, Loopback, until } from './loopback.ts'

interface ReservationStore {
  getReservation(relay: PeerId): { expire: bigint }
  addRelay(relay: PeerId, type: 'discovered'): Promise<unknown>
}

const loopback = new Loopback()

/** A node without listeners, which reserves one slot on the first relay that it meets. */
async function startHidden(): Promise<{ node: Libp2pNetwork; store: ReservationStore }> {
  let store: ReservationStore | undefined
  const finder = ({ transportManager }: { transportManager: { getTransports(): object[] } }): object => {
    for (const transport of transportManager.getTransports()) store ??= Reflect.get(transport, 'reservationStore')
    return {}
  }
  const node = await loopback.start([], { relays: 1 }, { modules: { services: { finder } } })
  return { node, store: store! }
}

/**
 * Stops `node` after it has read the relay's next grant, and before it records the reservation. The client closes the
 * stream between these steps.
 */
function stopAtNextGrant({ libp2p, host }: Libp2pNetwork): Promise<void> {
  const stopped = Promise.withResolvers<void>()
  const intercept = (connection: Connection): void => {
    const newStream = connection.newStream.bind(connection)
    connection.newStream = async (protocol, options) => {
      const stream = await newStream(protocol, options)
      if (protocol === RELAY_V2_HOP_CODEC) stream.close = () => host.stop().then(stopped.resolve)
      return stream
    }
  }
  libp2p.getConnections().forEach(intercept)
  libp2p.addEventListener('connection:open', ({ detail }) => intercept(detail))
  return stopped.promise
}

function startWithService(hooks: Partial<Startable>): Promise<Libp2pNetwork> {
  const service = (): Startable => ({ start() {}, stop() {}, ...hooks })
  return loopback.start(LOOPBACK, {}, { modules: { services: { service } } })
}

function fail(): never {
  throw new Error('the service failed')
}

const scenarios = {
  async connected(): Promise<void> {
    await loopback.startMany(2)
  },

  async lateReservation(): Promise<void> {
    const relay = await loopback.start()
    const { node } = await startHidden()
    await Promise.all([stopAtNextGrant(node), node.host.dial(relay.host.addresses()[0]!)])
  },

  async lateRefresh(): Promise<void> {
    const relay = await loopback.start()
    const { node, store } = await startHidden()
    await node.host.dial(relay.host.addresses()[0]!)
    await until(() => node.host.addresses().length > 0)
    store.getReservation(relay.peerId).expire = 0n
    await Promise.all([stopAtNextGrant(node), store.addRelay(relay.peerId, 'discovered').catch(() => {})])
  },

  async failedStart(): Promise<void> {
    await assert.rejects(startWithService({ start: fail }), /the service failed/)
  },

  async failedAfterStart(): Promise<void> {
    await assert.rejects(startWithService({ afterStart: fail }), /the service failed/)
  },

  async failedBeforeStop(): Promise<void> {
    await startWithService({ beforeStop: fail })
  },

  async failedStop(): Promise<void> {
    await startWithService({ stop: fail })
  }
}

export type Scenario = keyof typeof scenarios

await scenarios[process.argv[2] as Scenario]()
await loopback.stop()
await sleep(300)
console.log(JSON.stringify(process.getActiveResourcesInfo().filter((kind) => /^(Timeout|TCP|UDP)/.test(kind))))
process.exit()
