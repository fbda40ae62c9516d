"""InfraKit's executables. Each serves one plugin on its own socket."""

import gc
import sys

if "asyncio" not in sys.modules:  # a program is starting: collections would take a tenth of its imports' time
    gc.disable()  # until program.run
