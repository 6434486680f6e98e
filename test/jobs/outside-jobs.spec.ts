import assert from 'node:assert/strict'
import type { Context, PublishOptions, Receiver, SubscribeHandlerOptions } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { collect } from './kit.ts'

const TOPIC = 'orders.paid'
const REPLICATED = { durable: 'replicated' } as const
const VOTER = 0
const SHOP = 1
const READER = 2

/** The options of a subscription with the given name, and those of the publication. */
const KINDS: Record<string, [subscribe: (name: string) => SubscribeHandlerOptions, publish: PublishOptions]> = {
  'an unnamed subscription': [() => ({}), {}],
  'a sealed subscription': [() => ({}), { encrypt: true }],
  'a durable subscription': [(name) => ({ durable: true, name }), {}],
  'a replicated subscription': [(name) => ({ ...REPLICATED, name }), REPLICATED],
  'a queue group': [(queue) => ({ queue }), {}],
  'a sealed queue group': [(queue) => ({ queue }), { encrypt: true }],
  'a replicated queue group': [(queue) => ({ ...REPLICATED, queue }), REPLICATED],
  'a signed replicated queue group': [(queue) => ({ ...REPLICATED, queue }), { ...REPLICATED, sign: true }]
}

async function shopMesh() {
  const mesh = await createMesh({ nodes: 3, disks: true, controlPlane: { voters: [VOTER] } })
  const mailer = { isUp: false, calls: 0, sent: 0 }
  const mail = (): void => {
    mailer.calls++
    if (!mailer.isUp) throw new Error('The provider is down.')
    mailer.sent++
  }
  await mesh.nodes[VOTER]!.agent('mailer', { receive: mail })
  const shop = await mesh.nodes[SHOP]!.agent('shop')
  const until = async (condition: () => unknown): Promise<void> => {
    for (const end = mesh.now + 300_000; !(await condition()); await mesh.advance(250))
      assert.ok(mesh.now < end, `never true: ${condition}`)
  }
  const subscribe = async (handler: Receiver, options: SubscribeHandlerOptions): Promise<void> =>
    (await mesh.nodes[READER]!.agent('reader')).subscribe(TOPIC, handler, options).ready
  /** Waits for a dead letter, and returns the node that lists it. */
  const nextLetter = async () => {
    const listed = async () => {
      for (const node of mesh.nodes) for (const { id } of await collect(node.deadLetters.list())) return { node, id }
    }
    await until(listed)
    return (await listed())!
  }
  return { mesh, shop, mailer, until, subscribe, nextLetter, [Symbol.asyncDispose]: () => mesh.stop() }
}

const keyOf = (ctx: Context): Promise<string> => ctx.step('mail', ({ idempotencyKey }) => idempotencyKey)
const sendMail = (ctx: Context): Promise<unknown> => ctx.child('mail', 'mailer', null, { maxRetries: 0 })

describe("steps and children in a subscription's handler", () => {
  const atMostOnce: typeof KINDS = { 'an at-most-once subscription': [() => ({ delivery: 'at-most-once' }), {}] }
  for (const [kind, [optionsOf, publish]] of Object.entries({ ...KINDS, ...atMostOnce })) {
    it(`have their own keys and ids in ${kind}`, async () => {
      await using kit = await shopMesh()
      const reader = await kit.mesh.nodes[READER]!.agent('reader')
      const keys: string[] = []
      const notify: Receiver = async (_, ctx) => {
        await sendMail(ctx)
        keys.push(await keyOf(ctx))
      }
      kit.mailer.isUp = true
      for (const name of ['customer', 'warehouse']) await reader.subscribe(TOPIC, notify, optionsOf(name)).ready
      await kit.shop.publish(TOPIC, 7, publish)
      await kit.until(() => keys.length === 2)
      assert.deepEqual([new Set(keys).size, kit.mailer.sent], [2, 2])
    })
  }

  for (const [kind, [optionsOf, publish]] of Object.entries(KINDS)) {
    it(`run a failed child again only for a replayed dead letter of ${kind}`, async () => {
      await using kit = await shopMesh()
      const keys: string[] = []
      let skips = 0
      await kit.subscribe(async (_, ctx) => {
        keys.push(await keyOf(ctx))
        if (skips-- > 0) throw new Error('The handler fails before it reaches the child.')
        await sendMail(ctx)
      }, optionsOf('customer'))
      await kit.shop.publish(TOPIC, 7, publish)
      const { node, id } = await kit.nextLetter()
      assert.deepEqual([keys.length, kit.mailer.calls], [4, 1])

      kit.mailer.isUp = true
      skips = 1
      await node.deadLetters.replay(id)
      await kit.until(() => kit.mailer.sent > 0)
      assert.deepEqual([new Set(keys).size, kit.mailer.calls], [1, 2])
    })
  }

  for (const kind of ['a durable subscription', 'a replicated subscription', 'a replicated queue group']) {
    it(`keep their keys and their failed child when ${kind} restarts`, async () => {
      await using kit = await shopMesh()
      const [optionsOf, publish] = KINDS[kind]!
      const keys: string[] = []
      const notify: Receiver = async (_, ctx) => {
        const key = await sendMail(ctx).then(
          () => 'the child ran again',
          () => keyOf(ctx)
        )
        if (keys.push(key) === 1) ctx.postpone(3_600_000)
      }
      await kit.subscribe(notify, optionsOf('customer'))
      await kit.shop.publish(TOPIC, 7, publish)
      await kit.until(() => keys.length === 1)

      kit.mailer.isUp = true
      await kit.mesh.restart(READER)
      await kit.subscribe(notify, optionsOf('customer'))
      await kit.until(() => keys.length === 2)
      assert.deepEqual([keys[1], kit.mailer.calls], [keys[0], 1])
    })
  }

  it('keep their keys when the dead letter of an unnamed subscription is replayed after a restart', async () => {
    await using kit = await shopMesh()
    const keys: string[] = []
    const start = async (): Promise<void> => {
      const reader = await kit.mesh.nodes[READER]!.agent('reader')
      await reader.subscribe(TOPIC, () => {}).ready
      await reader.subscribe(TOPIC, async (_, ctx) => keys.push(await keyOf(ctx)) === 1 && ctx.term()).ready
    }
    await start()
    await kit.shop.publish(TOPIC, 7)
    const { id } = await kit.nextLetter()
    await kit.mesh.restart(READER)
    await start()
    await kit.mesh.nodes[READER]!.deadLetters.replay(id)
    assert.deepEqual(keys, [keys[0], keys[0]])
  })

  it('have the same keys and ids on all members of a queue group, whatever their agents are called', async () => {
    await using kit = await shopMesh()
    const keys: string[] = []
    const join = async (i: number, name: string) => {
      const notify: Receiver = async (_, ctx) => {
        await sendMail(ctx)
        if (keys.push(await keyOf(ctx)) === 1) ctx.postpone(3_600_000)
      }
      const member = (await kit.mesh.nodes[i]!.agent(name)).subscribe(TOPIC, notify, { queue: 'customer' })
      await member.ready
      return member
    }
    kit.mailer.isUp = true
    const first = await join(READER, 'blue')
    await kit.shop.publish(TOPIC, 7)
    await kit.until(() => keys.length === 1)
    await join(VOTER, 'green')
    await first.close()
    await kit.until(() => keys.length === 2)
    assert.deepEqual([keys[1], kit.mailer.sent], [keys[0], 1])
  })
})

describe('a failed child of a point-to-point message', () => {
  for (const options of [{}, { durable: true }, { durable: true, delivery: 'exactly-once' }] as const) {
    it(`runs again only for a replayed dead letter: ${JSON.stringify(options)}`, async () => {
      await using kit = await shopMesh()
      await kit.mesh.nodes[READER]!.agent('reader', { receive: (_, ctx) => sendMail(ctx) })
      kit.shop.send('reader', 7, options).catch(() => {})
      const { node, id } = await kit.nextLetter()
      assert.equal(kit.mailer.calls, 1)

      kit.mailer.isUp = true
      await node.deadLetters.replay(id)
      await kit.until(() => kit.mailer.sent > 0)
      assert.equal(kit.mailer.calls, 2)
    })
  }

  it('runs again if the sender restarts during the replay', async () => {
    await using kit = await shopMesh()
    let isPostponing = false
    const receive: Receiver = (_, ctx) => (isPostponing ? ctx.postpone(1_000) : sendMail(ctx))
    await kit.mesh.nodes[READER]!.agent('reader', { receive })
    await kit.shop.send('reader', 7, { durable: true })
    const { node, id } = await kit.nextLetter()

    kit.mailer.isUp = isPostponing = true
    node.deadLetters.replay(id).catch(() => {})
    await kit.mesh.advance(500)
    await kit.mesh.restart(SHOP)
    isPostponing = false
    await kit.until(() => kit.mailer.sent > 0)
  })
})
