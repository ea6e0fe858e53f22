"""The code of billing.py as another program."""

import billing

billing.main()
