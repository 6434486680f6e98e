import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { readIntoSharedBuffer } from '../../src/network/patches/shared-read-buffer.ts'

describe('readIntoSharedBuffer', () => {
  let dialled: Socket
  let accepted: Socket

  beforeEach(async () => {
    const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    dialled = connect({ port: (server.address() as AddressInfo).port, host: '127.0.0.1', allowHalfOpen: true })
    accepted = (await Promise.all([once(server, 'connection'), once(dialled, 'connect')]))[0][0]
    server.close()
  })

  afterEach(() => {
    dialled.destroy()
    accepted.destroy()
  })

  it('reads two sockets to their end through one buffer, across pauses', async () => {
    const memories = new Set<ArrayBufferLike>()
    const read = async (socket: Socket): Promise<Buffer> => {
      const chunks: Uint8Array[] = []
      readIntoSharedBuffer(socket.resume(), (chunk) => {
        assert.equal(socket.isPaused(), false)
        memories.add(chunk.buffer)
        chunks.push(chunk.slice())
        socket.pause()
        setImmediate(() => socket.resume())
      })
      await once(socket, 'end')
      return Buffer.concat(chunks)
    }
    const [there, back] = [randomBytes(300_000), randomBytes(300_000)]
    dialled.end(there)
    accepted.end(back)
    assert.deepEqual(await Promise.all([read(accepted), read(dialled)]), [there, back])
    assert.equal(memories.size, 1)
  })

  it('reports a reset', async () => {
    readIntoSharedBuffer(accepted.resume(), () => {})
    dialled.resetAndDestroy()
    assert.equal((await once(accepted, 'error'))[0].code, 'ECONNRESET')
  })

  it('does not overtake unread data', async () => {
    dialled.write('first')
    await once(accepted, 'readable')
    readIntoSharedBuffer(accepted, () => {})
    dialled.end(' second')
    assert.equal(String(await buffer(accepted)), 'first second')
  })
})
