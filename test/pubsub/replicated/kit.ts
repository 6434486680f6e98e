import assert from 'node:assert/strict'
import { TOPICS_GROUP } from '../../../protocols/replicated-topics/constants.ts'
import type { MeshError, Message, NodeEvent, Payload, SubscribeOptions, Subscription } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'

export const REPLICATED = { durable: 'replicated' } as const
export const NAMED = { durable: 'replicated', name: 'audit' } as const
export const SHARED = { durable: 'replicated', queue: 'workers' } as const

export const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i)
export const sorted = (values: readonly number[]): number[] => values.toSorted((a, b) => a - b)

/** Reads until the subscription closes. A loop that fails is started again. */
export function read(subscription: Subscription, handle?: (message: Message<Payload>) => unknown) {
  const got: Payload[] = []
  const errors: MeshError[] = []
  const ended = (async () => {
    for (;;) {
      try {
        for await (const message of subscription) {
          got.push(message.data)
          await handle?.(message)
        }
        return
      } catch (error) {
        errors.push(error as MeshError)
      }
    }
  })()
  return { subscription, got, errors, ended }
}

/**
 * The voters, then a publisher, then the other nodes. By default the publisher is node 3. With `voters: 1` it is node 1,
 * which is much cheaper for a test that does not depend on replication.
 */
export async function topicsMesh({ voters = 3, others = 1, limits = {}, seed = 1, options = {} } = {}) {
  const nodes = Array.from({ length: voters + 1 + others }, () => ({ limits, ...options }))
  const mesh = await createMesh({ nodes, seed, disks: true, controlPlane: { voters: range(0, voters) } })
  const events: NodeEvent[] = []
  for (const node of mesh.nodes) {
    void (async () => {
      for await (const event of node.events()) events.push(event)
    })()
  }
  const until = async (condition: () => unknown, limit = 60_000): Promise<void> => {
    for (const end = mesh.now + limit; !(await condition()); await mesh.advance(20))
      assert.ok(mesh.now < end, `never true: ${condition}`)
  }
  const leads = (i: number): boolean =>
    mesh.nodes[i]!.controlPlane().groups.some(({ group, role }) => group === TOPICS_GROUP && role === 'leader')
  const leader = async (among = range(0, voters)): Promise<number> => {
    await until(() => among.some(leads))
    return among.find(leads)!
  }
  const shop = await mesh.nodes[voters]!.agent('shop')
  await leader()
  await mesh.advance(500)
  const publish = (values: readonly unknown[], topic = 'orders.eu') =>
    Promise.all(values.map((value) => shop.publish(topic, value, REPLICATED)))
  const agents = new WeakMap<object, Awaited<typeof shop>>()
  const subscribe = async (
    i: number,
    options: SubscribeOptions,
    handle?: (message: Message<Payload>) => unknown,
    pattern = 'orders.>'
  ) => {
    const node = mesh.nodes[i]!
    if (!agents.has(node)) agents.set(node, await node.agent('reader'))
    const subscription = agents.get(node)!.subscribe(pattern, options)
    await subscription.ready
    return read(subscription, handle)
  }
  const kinds = <Kind extends NodeEvent['kind']>(kind: Kind) =>
    events.filter((event): event is Extract<NodeEvent, { kind: Kind }> => event.kind === kind)
  return { mesh, shop, publish, subscribe, kinds, leader, until, [Symbol.asyncDispose]: () => mesh.stop() }
}

/** The code, reason and count of each error. */
export function gaps(errors: readonly MeshError[]): unknown[] {
  return errors.map(({ code, details }) => [code, details?.['reason'], details?.['messages']])
}
