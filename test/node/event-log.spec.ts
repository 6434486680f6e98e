import assert from 'node:assert/strict'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { mock } from 'node:test'
import { pino } from 'pino'
import { EventHub } from '../../src/base/event-hub.ts'
import { createNode, type Logger, MeshError } from '../../src/index.ts'
import { EventLog } from '../../src/node/event-log.ts'
import type { NodeEvent } from '../../src/node/events.ts'
import { FileDisk } from '../../src/storage/file-disk.ts'
import { openStore } from '../../src/storage/store/store.ts'
import { jsonLogger, textLogger } from '../../src/telemetry/log.ts'
import { CountingClock } from '../base/counting-clock.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { recordingLogger } from '../kit/logger.ts'
import { until } from '../kit/until.ts'

function failure(error: unknown, agent = 'worker'): NodeEvent {
  return { kind: 'handler-failed', at: 0, agent, type: 'job', id: '1', attempt: 1, error }
}

function printed(create: (stream: PassThrough) => Logger, event: NodeEvent): string {
  const stream = new PassThrough()
  new EventLog({ logger: create(stream), debug: false }, 'a', new CountingClock().clock).write(event)
  return String(stream.read())
}

describe('the event log', () => {
  it('limits each source separately and counts what it suppresses', () => {
    const { logger, entries } = recordingLogger()
    const time = new CountingClock()
    const log = new EventLog({ logger, debug: false }, 'a', time.clock)
    for (let i = 0; i < 100; i++) log.write(failure('noisy'))
    assert.equal(entries('handler-failed').length, 5)
    for (let i = 0; i < 100; i++) log.write(failure('rare', `agent-${i}`))
    assert.equal(entries('handler-failed').length, 50)
    while (time.pending > 0) time.tick()
    assert.equal(entries('log-suppressed')[0]?.fields.suppressed, 150)
    log.write(failure('noisy'))
    assert.equal(entries('handler-failed').length, 51)
  })

  it("marks a handler's transient error", () => {
    const answered = (status: number) => failure(Object.assign(new Error('no'), { status }))
    assert.match(printed(textLogger, answered(503)), /attempt 1, transient error\): no/)
    assert.match(printed(textLogger, answered(400)), /attempt 1\): no/)
    assert.match(printed(textLogger, failure(new MeshError('ERR_WORKER_LOST', 'lost'))), /attempt 1\): /)
  })

  it('gives pino the stack, even of a frozen error', () => {
    for (const error of [new Error('boom'), Object.freeze(new Error('boom'))]) {
      const { level, err, node } = JSON.parse(printed((stream) => pino(stream), failure(error)))
      assert.deepEqual([level, err.stack, node], [50, error.stack, 'a'])
    }
  })

  for (const create of [textLogger, jsonLogger]) {
    it(`${create.name} escapes control characters and omits payloads and credentials`, () => {
      const error = Object.assign(new Error('a\x1b[2J\x9b\r\nerror: forged'), { headers: 'secret' })
      error.cause = error
      const text = printed(create, { ...failure(error), item: 'secret' } as unknown as NodeEvent)
      assert.match(text, /event-log\.spec/)
      assert.doesNotMatch(text, /[^\P{Cc}\n]|\n\S|secret/u)
    })
  }

  it('keeps start-up events for the first unfiltered reader only', async () => {
    const hub = new EventHub<string>({ backlog: true })
    hub.emit('starting')
    hub.endBacklog()
    hub.emit('unread')
    const readers = [hub.read(undefined, (event): event is string => event !== ''), hub.read(), hub.read()]
    hub.emit('live')
    const firsts = await Promise.all(readers.map(async (reader) => (await reader.next()).value))
    assert.deepEqual([...firsts, (await readers[1]!.next()).value], ['live', 'starting', 'live', 'live'])
  })

  it('reports a start-up problem to the first reader, and on standard error unless logging is off', async () => {
    await using folder = await temporaryFolder()
    await (await createNode({ dataDir: folder.path })).stop()
    const store = await openStore(new FileDisk(join(folder.path, 'store')))
    await store.write([{ key: 'scheduled/00000000000001/one', value: Uint8Array.of(99) }])
    await store.close()
    const write = mock.method(process.stderr, 'write', () => true)
    try {
      for (const logger of [undefined, false] as const) {
        await using node = await createNode({ name: 'a', dataDir: folder.path, logger, logLevel: 'error' })
        assert.equal((await node.events().next()).value.kind, 'record-unreadable')
      }
      assert.equal(write.mock.callCount(), 1)
      assert.match(String(write.mock.calls[0]!.arguments[0]), /^\[phoenix a\] error: record-unreadable/)
    } finally {
      write.mock.restore()
    }
  })

  it('names a blocking handler as the cause of a blocked event loop', async () => {
    const { logger, entries } = recordingLogger()
    await using node = await createNode({ logger, limits: { failureTimeout: 300 } })
    const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500)
    await (await node.agent('worker', { receive: block })).send('worker', 1)
    await until('the log entry', () => entries('event-loop-blocked').length > 0)
    assert.match(entries('event-loop-blocked')[0]!.message, /failureTimeout.*handler.*worker thread/)
  })

  it('rejects a bad logger or level', async () => {
    for (const [key, value] of Object.entries({ logger: { info() {} }, logLevel: 'loud' })) {
      await assert.rejects(createNode({ [key]: value }), { code: 'ERR_CONFIG', details: { key } })
    }
  })
})
