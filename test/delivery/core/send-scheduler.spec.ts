import assert from 'node:assert/strict'
import { WindowBudget } from '../../../src/base/core/flow/adaptive-window.ts'
import { MAX_RANGES } from '../../../src/delivery/core/dedup-window.ts'
import { type ScheduledSend, SendScheduler } from '../../../src/delivery/core/send-scheduler.ts'
import { seededRng } from '../../../src/testing/random.ts'

class Item implements ScheduledSend {
  readonly ticket: number
  readonly window: string
  readonly sender = ''
  readonly order: string | undefined
  readonly bytes: number
  admission: ScheduledSend['admission'] = 'fresh'
  gone = false

  constructor(ticket: number, window: string, key?: string, bytes = 1) {
    this.ticket = ticket
    this.window = window
    this.order = key === undefined ? undefined : `${window}/${key}`
    this.bytes = bytes
  }
}

/** Admits all eligible messages. */
function taken(scheduler: SendScheduler<Item>): Item[] {
  const items: Item[] = []
  for (let item = scheduler.next(); item !== undefined; item = scheduler.next()) items.push(item)
  return items
}

function end(scheduler: SendScheduler<Item>, item: Item): void {
  item.gone = true
  scheduler.ended(item)
}

const tickets = (items: Item[]): number[] => items.map(({ ticket }) => ticket)

describe('SendScheduler', () => {
  it('serializes messages per key and sends unkeyed ones concurrently', () => {
    const scheduler = new SendScheduler<Item>({ messages: 100, bytes: 100 })
    const [a1, a2, b1, free1, free2] = [
      new Item(1, 'x', 'a'),
      new Item(2, 'x', 'a'),
      new Item(3, 'x', 'b'),
      new Item(4, 'x'),
      new Item(5, 'x')
    ]
    for (const item of [a1, a2, b1, free1, free2]) scheduler.add(item)
    assert.deepEqual(taken(scheduler), [a1, b1, free1, free2])
    end(scheduler, a1)
    assert.deepEqual(taken(scheduler), [a2])
  })

  it('skips messages that expired while queued', () => {
    const scheduler = new SendScheduler<Item>({ messages: 100, bytes: 100 })
    const items = [1, 2, 3].map((ticket) => new Item(ticket, 'x', 'a'))
    for (const item of items) scheduler.add(item)
    assert.deepEqual(taken(scheduler), [items[0]])
    end(scheduler, items[1]!)
    end(scheduler, items[0]!)
    assert.deepEqual(taken(scheduler), [items[2]])
  })

  it('admits the oldest message first, whatever its window', () => {
    const scheduler = new SendScheduler<Item>({ messages: 100, bytes: 100 })
    for (const [ticket, window] of [...'xxyxzy'].entries()) scheduler.add(new Item(ticket, window))
    assert.deepEqual(tickets(taken(scheduler)), [0, 1, 2, 3, 4, 5])
  })

  it('leaves half of the free slots to other windows', () => {
    const scheduler = new SendScheduler<Item>({ messages: 8, bytes: 1_000 })
    const admitted = ['slow', 'other', 'third'].map((window, index) => {
      for (let i = 0; i < 20; i++) scheduler.add(new Item(20 * index + i, window))
      return tickets(taken(scheduler))
    })
    assert.deepEqual(admitted, [[0, 1, 2, 3], [20, 21], [40]])
  })

  it('guarantees each window a share, up to four times the limits', () => {
    for (const limits of [
      { messages: 8, bytes: 1_000 },
      { messages: 1_000, bytes: 8 }
    ]) {
      const scheduler = new SendScheduler<Item>(limits)
      const items = Array.from({ length: 40 }, (_, ticket) => new Item(ticket, `${ticket}`))
      for (const item of items) scheduler.add(item)
      assert.deepEqual(taken(scheduler), items.slice(0, 32))
      end(scheduler, items[0]!)
      assert.deepEqual(taken(scheduler), [items[32]])
    }
  })

  it('respects the byte limit but admits one large message', () => {
    const scheduler = new SendScheduler<Item>({ messages: 100, bytes: 10 })
    for (const [ticket, bytes] of [4, 400, 4].entries()) scheduler.add(new Item(ticket, 'x', undefined, bytes))
    const first = taken(scheduler)
    assert.deepEqual(tickets(first), [0, 1])
    for (const item of first) end(scheduler, item)
    assert.deepEqual(tickets(taken(scheduler)), [2])
  })

  it('frees the room of suspended messages, and resumes them ahead of fresh ones', () => {
    const scheduler = new SendScheduler<Item>({ messages: 4, bytes: 100 })
    for (let i = 0; i < 6; i++) scheduler.add(new Item(i, 'x'))
    const first = taken(scheduler)
    assert.deepEqual(tickets(first), [0, 1])
    for (const item of first) scheduler.suspend(item)
    const second = taken(scheduler)
    assert.deepEqual(tickets(second), [2, 3])
    for (const item of first) scheduler.resume(item)
    assert.deepEqual(taken(scheduler), [])
    for (const item of second) end(scheduler, item)
    assert.deepEqual(taken(scheduler), first)
  })

  it('lets a suspended message block its own key but not its window', () => {
    const scheduler = new SendScheduler<Item>({ messages: 100, bytes: 100 })
    const [waiting, behind, free] = [new Item(1, 'x', 'a'), new Item(2, 'x', 'a'), new Item(3, 'x', 'b')]
    for (const item of [waiting, behind, free]) scheduler.add(item)
    assert.deepEqual(taken(scheduler), [waiting, free])
    scheduler.suspend(waiting)
    scheduler.add(new Item(4, 'x'))
    assert.deepEqual(tickets(taken(scheduler)), [4])
    scheduler.resume(waiting)
    assert.deepEqual(taken(scheduler), [waiting])
    end(scheduler, waiting)
    assert.deepEqual(taken(scheduler), [behind])
  })

  const only = process.env['SEED']
  it('keeps its bounds and key order without loss over many seeds [slow]', () => {
    const seeds = only === undefined ? Array.from({ length: 300 }, (_, i) => `${i}`) : [only]
    for (const seed of seeds) {
      try {
        simulate(seed)
      } catch (error) {
        throw new Error(`SEED=${seed}`, { cause: error })
      }
    }
  })
})

const bytesOf = (items: Iterable<Item>): number => [...items].reduce((sum, { bytes }) => sum + bytes, 0)

/** Messages are randomly added, sent, suspended, expired or settled, while agents join and leave. */
function simulate(seed: string): void {
  const { random } = seededRng(`dispatch/${seed}`)
  const chance = (share: number): boolean => random() < share
  const below = (n: number): number => Math.floor(random() * n)
  const limits = { messages: 2 + below(16), bytes: 20 + below(200) }
  const scheduler = new SendScheduler<Item>(limits)
  const agents = ['agent-0', 'agent-1', 'agent-2', 'agent-3']
  /** All unsettled messages, oldest first. Each is also in one of the three other sets. */
  const open = new Set<Item>()
  const queued = new Set<Item>()
  const suspended = new Set<Item>()
  const sent = new Set<Item>()
  const isFirstOfKey = (item: Item): boolean =>
    item.order === undefined || open.values().find(({ order }) => order === item.order) === item
  const hasRoom = (window: string): boolean => {
    const own = [...sent].filter((item) => item.window === window)
    const fits = (used: number, all: number, limit: number): boolean =>
      all < 4 * limit && used < Math.max(limit - all, limit / 64)
    return fits(own.length, sent.size, limits.messages) && fits(bytesOf(own), bytesOf(sent), limits.bytes)
  }
  let away = new Set<string>()
  let ticket = 0
  const total = 200
  for (let steps = 0; ticket < total || open.size > 0; steps++) {
    assert(steps < 100_000, 'it never comes to rest')
    if (ticket < total && chance(0.5)) {
      const item = new Item(ticket++, agents[below(4)]!, chance(0.5) ? `${below(3)}` : undefined, below(30))
      open.add(item)
      queued.add(item)
      scheduler.add(item)
    }
    if (chance(0.05)) {
      away = new Set(ticket < total ? agents.filter(() => chance(0.4)) : [])
      for (const item of suspended) {
        if (away.has(item.window)) continue
        suspended.delete(item)
        queued.add(item)
        scheduler.resume(item)
      }
    }
    for (let item = scheduler.next(); item !== undefined; item = scheduler.next()) {
      assert(!item.gone, 'sent after its end')
      assert(queued.delete(item), 'sent twice')
      assert(isFirstOfKey(item), 'out of order')
      assert(hasRoom(item.window), 'beyond its window')
      if (away.has(item.window)) {
        suspended.add(item)
        scheduler.suspend(item)
      } else sent.add(item)
    }
    const roomy = agents.filter(hasRoom)
    assert(!queued.values().some((item) => roomy.includes(item.window) && isFirstOfKey(item)), 'held back despite room')
    const pool = chance(0.1) ? open : sent
    const ending = [...pool][below(pool.size)]
    if (ending !== undefined && (pool === sent || chance(0.3))) {
      for (const set of [open, queued, suspended, sent]) set.delete(ending)
      end(scheduler, ending)
    }
  }
  // A leaked slot would shrink the window.
  for (let i = 0; i < limits.messages; i++) scheduler.add(new Item(ticket++, 'agent-0', undefined, 0))
  assert.equal(taken(scheduler).length, Math.ceil(limits.messages / 2))
}

describe('SendScheduler on a long path', () => {
  it('admits extra messages, but fewer than a receiver can deduplicate, and returns the budget [slow]', () => {
    const budget = new WindowBudget()
    const scheduler = new SendScheduler<Item>({ messages: 1_024, bytes: 2 ** 26 }, budget)
    for (let i = 0; i < 80_000; i++) scheduler.add(new Item(i, `${i % 2}`))
    let most = 0
    for (let now = 0, sent = taken(scheduler); sent.length > 0; now += 100, sent = taken(scheduler)) {
      most = Math.max(most, sent.length)
      for (const one of sent) {
        scheduler.acknowledged(one, now, 100)
        end(scheduler, one)
      }
    }
    assert.ok(most > 4_096 && most < MAX_RANGES, `${most} in flight`)
    assert.equal(budget.used, 0)
  })
})
