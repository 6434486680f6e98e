import assert from 'node:assert/strict'
import { once } from 'node:events'
import { chmod, mkdir, stat, symlink } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import { claim } from '../../../src/system/control/claim.ts'
import { checkOwner } from '../../../src/system/control/ownership.ts'
import { temporaryFolder } from '../../kit/folder.ts'

describe('the owner of a control socket', () => {
  const refusal = { code: 'ERR_CONFIG' }

  it('must be this user or root', async () => {
    await using folder = await temporaryFolder()
    const { uid } = await stat(folder.path)
    await checkOwner(folder.path, uid)
    const another = uid + 1
    if (uid === 0) await checkOwner(folder.path, another)
    else await assert.rejects(checkOwner(folder.path, another), refusal)
    await checkOwner('/nowhere/at/all', another)
  })

  it('is the only user who can replace it in a world-writable folder', async () => {
    await using folder = await temporaryFolder()
    const open = join(folder.path, 'open')
    await mkdir(open)
    await chmod(open, 0o777)
    const server = createServer()
    const link = join(folder.path, 'link')
    await symlink(open, link)
    await claim(server, join(link, 'control.sock'))
    assert.equal((await stat(open)).mode & 0o7777, 0o1777)
    assert.equal((await stat(join(open, 'control.sock'))).mode & 0o777, 0o600)
    server.close()
  })

  it('has exclusive access even if a worker thread created the socket [slow]', async () => {
    await using folder = await temporaryFolder()
    const path = join(folder.path, 'control.sock')
    const claiming = new URL('../../../src/system/control/claim.ts', import.meta.url).href
    const code = `const { parentPort } = require('node:worker_threads')
      const server = require('node:net').createServer()
      import('${claiming}').then(({ claim }) => claim(server, '${path}')).then(() => parentPort.postMessage('claimed'))`
    const worker = new Worker(code, { eval: true })
    await once(worker, 'message')
    assert.equal((await stat(path)).mode & 0o777, 0o600)
    await worker.terminate()
  })
})
