/** `phoenix cancel`: cancels a message that was sent with `phoenix send`. */

import { MeshError } from '../../../../protocols/errors.ts'
import { escapeControls } from '../../../telemetry/escape.ts'
import type { Register } from '../../cli.ts'
import { examples, withData } from '../../options.ts'
import { Output } from '../../output.ts'
import { openRunningSession } from '../../session.ts'

export const cancel: Register = (program, cli) => {
  withData(program.command('cancel').description('Cancel a scheduled, queued or running message of phoenix send'))
    .argument('<id>', 'the id that phoenix send printed, or was given with --id')
    .addHelpText('after', examples('send worker report --delay 1h --id report-7', 'cancel report-7'))
    .action(async (id: string, flags: { data?: string; json?: boolean }) => {
      await using session = await openRunningSession(cli, flags, 'phoenix cancel')
      const shown = escapeControls(id)
      if (!(await session.call('cancel', { id }))) {
        const message = `Message "${shown}" has already settled, or was not sent with phoenix send on this node. For a replicated job, use phoenix jobs cancel.`
        throw new MeshError('ERR_NO_SUCH_MESSAGE', message, { details: { id } })
      }
      new Output(cli, flags).value({ id, cancelled: true }, `cancelled ${shown}`)
    })
}
