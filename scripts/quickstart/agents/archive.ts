/** Streams a year of weather, one day per part. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Message, Node } from '../../../src/index.ts'
import { csv } from '../dataset.ts'

/** Paces the stream like a model's answer, so that it is still running when the demo cuts its connection. */
const PAUSE_MS = 2

export async function archive(node: Node): Promise<void> {
  const days = csv('seattle-weather.csv')

  await node.agent('archive', {
    handle: {
      async *days({ data: year }: Message<string>) {
        for (const day of days.filter(({ date }) => date!.startsWith(year))) {
          yield { date: day.date, rain: Number(day.precipitation) }
          await delay(PAUSE_MS)
        }
      }
    }
  })
}
