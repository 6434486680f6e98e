import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { chmodSync, statSync } from 'node:fs'
import { link, readdir } from 'node:fs/promises'
import { createConnection, createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { claim } from '../../../src/system/control/claim.ts'
import { temporaryFolder } from '../../kit/folder.ts'

/** A server whose listen fails. File permissions cannot produce these errors for root. */
function refused(code: string): Server {
  const server = new EventEmitter()
  const listen = (): void => void setImmediate(() => server.emit('error', Object.assign(new Error(code), { code })))
  return Object.assign(server, { listen }) as unknown as Server
}

/** The socket of a process that was killed. */
async function deadSocket(path: string): Promise<void> {
  const server = createServer().listen(`${path}.live`)
  await once(server, 'listening')
  await link(`${path}.live`, path)
  server.close()
  await once(server, 'close')
}

describe('the data folder lock', () => {
  it('drops connections that a loose umask admitted before the socket became private', async () => {
    await using folder = await temporaryFolder()
    const path = join(folder.path, 'loose.sock')
    let accepted = 0
    await using server = createServer((socket) => {
      accepted++
      socket.end()
    })
    const connect = () => once(createConnection(path).resume(), 'close').catch(() => {})
    const early: Promise<unknown>[] = []
    server.once('listening', () => {
      chmodSync(path, 0o777)
      early.push(connect(), connect(), connect())
    })
    await claim(server, path)
    await Promise.all(early)
    assert.deepEqual([early.length, accepted, statSync(path).mode & 0o777], [3, 0, 0o600])
    await connect()
    assert.equal(accepted, 1)
  })

  it('has one winner when many race for a stale socket [slow]', async () => {
    await using folder = await temporaryFolder()
    for (let round = 0; round < 20; round++) {
      const path = join(folder.path, `${round}.sock`)
      await deadSocket(path)
      const servers = Array.from({ length: 12 }, () => createServer())
      const claims = await Promise.allSettled(
        servers.map(async (server, i) => {
          for (let turn = 0; turn < i; turn++) await new Promise(setImmediate)
          await claim(server, path)
        })
      )
      for (const server of servers) server.close()
      assert.equal(claims.filter(({ status }) => status === 'fulfilled').length, 1)
    }
  })

  it('recovers if a process was killed during a takeover', async () => {
    await using folder = await temporaryFolder()
    for (const name of ['claim.sock', 'claim.socl', 'claim.socm']) await deadSocket(join(folder.path, name))
    const server = createServer()
    await claim(server, join(folder.path, 'claim.sock'))
    assert.deepEqual(await readdir(folder.path), ['claim.sock'])
    server.close()
  })

  const remedies = {
    EROFS: /mount it writable/,
    EACCES: /grant write access/,
    ENOSPC: /free some space/,
    EIO: /give this user write access/
  }
  for (const [reason, remedy] of Object.entries(remedies)) {
    it(`names the option, folder and fix if the folder is not writable (${reason})`, async () => {
      await using folder = await temporaryFolder()
      const details = { key: 'dataDir', path: folder.path, reason }
      await assert.rejects(claim(refused(reason), join(folder.path, 'claim.sock')), (error: Error) => {
        assert.deepEqual({ ...error }, { ...error, code: 'ERR_CONFIG', details })
        assert.match(error.message, remedy)
        assert(error.message.startsWith(`dataDir: the folder ${folder.path} cannot be written (${reason}); `))
        assert.match(error.message, /choose another dataDir$/)
        return true
      })
    })
  }
})
