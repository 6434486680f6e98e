/** A travel service that gives every view of the dashboard something to show. Each export is a role for a node. */

import { z } from 'zod'
import { type Agent, defineAgent, type Node } from '../../src/index.ts'

type Sleep = (ms: number) => Promise<unknown>

const realSleep: Sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
const around = (ms: number) => ms * (0.5 + Math.random())

const plannerContract = defineAgent({
  name: 'planner',
  description: 'Plans a trip from the available flights and hotels',
  tags: ['travel'],
  requests: {
    plan: {
      description: 'Finds the cheapest flight and hotel',
      input: z.object({ to: z.enum(['LIS', 'OSL', 'SEA']), nights: z.int().min(1), budget: z.number().optional() }),
      output: z.object({ flight: z.number(), hotel: z.number() })
    }
  }
})

export async function planner(node: Node, sleep = realSleep): Promise<void> {
  const agent: Agent = await node.agent(plannerContract, {
    handle: {
      plan: async ({ data }) => {
        await sleep(around(12))
        const search = async (name: string) => (await agent.request(name, data, { type: 'search' })).data
        const [flight, hotel] = await Promise.all([search('flights'), search('hotels')])
        await agent.send('payments', { amount: flight + hotel }, { type: 'reserve' })
        await agent.publish(`trips.${data.to.toLowerCase()}.planned`, { ...data, flight, hotel })
        return { flight, hotel }
      }
    }
  })
}

async function priceList(node: Node, name: string, ms: number, sleep: Sleep): Promise<void> {
  await node.agent(name, { handle: { search: () => sleep(around(ms)).then(() => Math.round(around(300))) } })
}

export const flights = (node: Node, sleep = realSleep) => priceList(node, 'flights', 90, sleep)
export const hotels = (node: Node, sleep = realSleep) => priceList(node, 'hotels', 45, sleep)

/** Fails every seventh attempt at a reservation, and every refund. */
export async function payments(node: Node, sleep = realSleep): Promise<void> {
  let calls = 0
  const reserve = async () => {
    await sleep(around(25))
    if (++calls % 7 === 0) throw new Error('The card network timed out')
  }
  const refund = () => Promise.reject(new Error('The card has expired'))
  await node.agent('payments', { receive: { reserve, refund } })
}

/** Cannot keep up with its jobs or its subscription. */
export async function summarizer(node: Node, sleep = realSleep): Promise<void> {
  const agent = await node.agent('summarizer', {
    receive: { summarize: async () => void (await sleep(around(2_000))) },
    handle: { parse: () => sleep(around(5)), embed: () => sleep(around(150)), store: () => sleep(around(10)) }
  })
  const read = async () => {
    for await (const _ of agent.subscribe('trips.>', { delivery: 'at-most-once' })) await sleep(1_000)
  }
  read().catch(() => {})
}

/** Runs replicated jobs. Some fail at first, and some for good. */
export async function tickets(node: Node, sleep = realSleep): Promise<void> {
  await node.agent('tickets', {
    handle: {
      print: async ({ data }, ctx) => {
        for (let done = 1; done <= 4; done++) {
          await sleep(around(1_000))
          ctx.progress({ done, total: 4 })
          if (data.booking % 7 === 0) throw new Error('The passport number is missing')
          if (data.booking % 4 === 0 && ctx.attempt === 1) throw new Error('The airline did not answer')
        }
        return { file: `tickets/${data.booking}.pdf`, pages: 4 }
      }
    }
  })
}

/** Submits replicated jobs and delayed messages. */
export async function bookings(node: Node, sleep = realSleep): Promise<void> {
  const agent = await node.agent('bookings')
  let booking = 1_000
  void repeat(1_200, sleep, async () => {
    const job = { id: `booking-${++booking}`, type: 'print', durable: 'replicated', maxRetries: 2 } as const
    await agent.send('tickets', { booking }, booking % 9 === 0 ? { ...job, delay: 3_600_000 } : job)
  })
  void repeat(15_000, sleep, () => agent.send('summarizer', {}, { type: 'summarize', delay: 600_000 }))
  const report = { cron: '0 2 * * *', timezone: 'Europe/Dublin', agent: 'tickets', type: 'print', data: { booking: 1 } }
  void repeat(5_000, sleep, () => node.jobs.schedule('nightly-report', report))
}

export async function audit(node: Node): Promise<void> {
  const subscription = (await node.agent('audit')).subscribe('trips.*.planned')
  const read = async () => {
    for await (const _ of subscription);
  }
  read().catch(() => {})
}

export async function voter(node: Node, voters: string[], sleep = realSleep): Promise<void> {
  const group = await node.consensus('bookings', { voters })
  void repeat(500, sleep, () => group.propose(node.name, Math.random()))
}

/** Generates the load. */
export async function frontend(node: Node, sleep = realSleep): Promise<void> {
  const agent = await node.agent('frontend')
  const stages = ['parse', 'embed', 'store'].map((name) => ({ name, agent: 'summarizer' }))
  const reviews = await node.pipeline('reviews', { stages })
  const trip = () => ({ to: ['LIS', 'OSL', 'SEA'][Math.floor(3 * Math.random())], nights: Math.ceil(around(4)) })
  void repeat(110, sleep, () => agent.request('planner', trip(), { type: 'plan' }))
  void repeat(1_200, sleep, () => agent.send('summarizer', {}, { type: 'summarize' }))
  void repeat(130, sleep, () => reviews.send('Quiet rooms'))
  void repeat(12_000, sleep, () => agent.send('payments', {}, { type: 'refund', maxRetries: 2 }))
}

/** Failures are part of the sample, and the dashboard shows them. */
async function repeat(ms: number, sleep: Sleep, action: () => Promise<unknown>): Promise<void> {
  for (;;) {
    action().catch(() => {})
    await sleep(around(ms))
  }
}
