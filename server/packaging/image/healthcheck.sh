#!/bin/bash
# The probe of Bitnami's chart.
exec timeout "${ZOO_HC_TIMEOUT:-5}" zkServer.sh ruok
