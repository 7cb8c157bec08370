package mq
