/**
 * Plain TCP on one connection, without encryption. A call is the sizes of its data and of its reply, followed by the
 * data. Both sides count the bytes that arrive and discard them.
 */
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import type { LinkContender, Service } from './types.ts'

const PORT = 4002
const HEADER_BYTES = 8
const EMPTY = new Uint8Array()

export const linkContender: LinkContender = {
  async listen(ip, service) {
    await once(createServer({ noDelay: true }, (socket) => serve(socket, service)).listen(PORT, ip), 'listening')
    return { address: ip }
  },

  async connect(_name, host) {
    const socket = connect({ host, port: PORT, noDelay: true })
    await once(socket, 'connect')
    const pending: { bytes: number; resolve(bytes: number): void }[] = []
    let arrived = 0
    socket.on('data', ({ length }) => {
      arrived += length
      while (pending.length > 0 && arrived >= pending[0]!.bytes) {
        const { bytes, resolve } = pending.shift()!
        arrived -= bytes
        resolve(bytes)
      }
    })
    const call = (data: Uint8Array, bytes: number): Promise<number> => {
      const header = Buffer.alloc(HEADER_BYTES)
      header.writeUInt32BE(data.length, 0)
      header.writeUInt32BE(bytes, 4)
      socket.write(header)
      socket.write(data)
      return new Promise((resolve) => pending.push({ bytes, resolve }))
    }
    return { upload: (data) => call(data, 1), download: (bytes) => call(EMPTY, bytes), ping: () => call(EMPTY, 1) }
  }
}

function serve(socket: Socket, { file, onUpload }: Service): void {
  const header = Buffer.alloc(HEADER_BYTES)
  /** The position within the current call. */
  let position = 0
  const end = (): number => HEADER_BYTES + (position < HEADER_BYTES ? 0 : header.readUInt32BE(0))
  socket.on('data', (chunk: Buffer) => {
    for (let offset = 0; offset < chunk.length; ) {
      const taken = Math.min(chunk.length - offset, end() - position)
      if (position < HEADER_BYTES) chunk.copy(header, position, offset)
      offset += taken
      position += taken
      if (position < end()) continue
      onUpload(position - HEADER_BYTES)
      socket.write(file.subarray(0, header.readUInt32BE(4)))
      position = 0
    }
  })
}
