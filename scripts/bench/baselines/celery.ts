/** Baseline: one Celery worker process, with a local Redis that keeps everything in memory. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { peakMiBOf } from '../harness/other-process.ts'
import type { Solo } from '../harness/types.ts'
import { startPython } from '../ours/python/interpreter.ts'
import { measureBacklog } from '../workloads/backlog.ts'
import { reach, startBroker } from './broker.ts'

const SCRIPT = fileURLToPath(new URL('./celery_app.py', import.meta.url))
/** The fastest pool that stays in one process. */
const POOL = process.env['BENCH_CELERY_POOL'] ?? 'solo'

export const celery: Solo = async (job) => {
  const redis = await startBroker({
    command: 'redis-server',
    args: (port, path) => ['--bind', '127.0.0.1', '--port', String(port), '--dir', path, '--save', '']
  })
  using started = new DisposableStack()
  started.defer(redis.stop)
  const socket = started.adopt(await reach(redis.port), (it) => it.destroy())
  const replies = createInterface(socket)[Symbol.asyncIterator]()
  const ask = async (command: string): Promise<string> => {
    socket.write(`${command}\r\n`)
    return (await replies.next()).value!
  }
  // The results have a database of their own, so its size is their number.
  await ask('SELECT 1')

  const port = String(redis.port)
  const producer = started.use(startPython(SCRIPT, port, 'submit', String(job.warmUp + job.messages), `${job.bytes}`))
  assert.deepEqual(await once(producer, 'exit'), [0, null])
  const worker = started.use(startPython(SCRIPT, port, 'work', POOL, String(job.inFlight)))
  worker.stdout!.resume()
  const pids = [worker.pid!, redis.pid]
  const phase = await measureBacklog(job, { pids, finished: async () => Number((await ask('DBSIZE')).slice(1)) })
  return { ...phase, peakMiB: pids.reduce((sum, pid) => sum + peakMiBOf(pid), 0) }
}
