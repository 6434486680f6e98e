/** Writes numbers until it is killed, and reports the acknowledged ones. Unsynced writes are lost. */
import { FileDisk } from '../../src/storage/file-disk.ts'
import { openStore } from '../../src/storage/store/store.ts'
import { VolatileDisk } from '../kit/volatile-disk.ts'

// Exit with the parent.
process.on('disconnect', () => process.exit())

const store = await openStore(new VolatileDisk(new FileDisk(process.argv[2]!)), { segmentBytes: 4_096 })
for (let i = 1; ; i++) {
  void store.write([{ key: String(i).padStart(6, '0'), value: Buffer.alloc(100) }]).then(() => process.send?.(i))
  if (i % 10 === 0) await new Promise((resolve) => setImmediate(resolve))
}
